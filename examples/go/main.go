// Command worker books each order in PostgreSQL and sends its shipment, exactly once. With -listen, it also takes
// orders over HTTP. docs/guides/go.md explains it.
//
//	DATABASE_URL=postgres://localhost/shop go run . -listen 127.0.0.1:8080
package main

import (
	"context"
	"flag"
	"log"
	"net/http"
	"os"
	"os/signal"
	"syscall"

	"gorm.io/driver/postgres"
	"gorm.io/gorm"
	"handfast.example/handfast"
)

func main() {
	listen := flag.String("listen", "", "the address for POST /orders")
	flag.Parse()
	if err := run(*listen); err != nil {
		log.Fatal(err)
	}
}

func run(listen string) error {
	pool, err := gorm.Open(postgres.Open(os.Getenv("DATABASE_URL")), &gorm.Config{DisableAutomaticPing: true})
	if err != nil {
		return err
	}
	hf, err := handfast.NewClient(handfast.Config{})
	if err != nil {
		return err
	}
	if listen != "" {
		http.Handle("POST /orders", placeOrder(hf, pool))
		go func() { log.Fatal(http.ListenAndServe(listen, nil)) }()
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	return newWorker(hf, pool).Run(ctx)
}

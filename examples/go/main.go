// Command worker books each order in PostgreSQL and sends its shipment, exactly once. It needs no client library:
// handfast.go takes the steps of docs/guides/http.md with net/http.
//
//	HANDFAST_SERVER=http://127.0.0.1:1801 DATABASE_URL=postgres://localhost/shop go run .
package main

import (
	"cmp"
	"context"
	"database/sql"
	"log"
	"os"
	"time"

	_ "github.com/lib/pq"
)

func main() {
	server := Server{URL: cmp.Or(os.Getenv("HANDFAST_SERVER"), "http://127.0.0.1:1801"), Key: os.Getenv("HANDFAST_KEY")}
	db, err := sql.Open("postgres", os.Getenv("DATABASE_URL"))
	if err != nil {
		log.Fatal(err)
	}
	for {
		// The server decides whether the order returns, so an error needs no more than a pause.
		if err := book(context.Background(), server, db); err != nil {
			log.Print(err)
			time.Sleep(time.Second)
		}
	}
}

// book handles the next order, if one arrives in time.
func book(ctx context.Context, server Server, db *sql.DB) error {
	tx, order, err := server.Receive(ctx, "orders")
	if tx == nil {
		return err
	}
	return tx.Run(ctx, "shop", db, func(t *sql.Tx) error {
		if _, err := t.ExecContext(ctx, "insert into booking (body) values ($1)", string(order)); err != nil {
			return err
		}
		return tx.Send(ctx, "shipments", order)
	})
}

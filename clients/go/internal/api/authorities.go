package api

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"os"
	"path/filepath"
	"sync"
)

// systemAuthorities notes the state of the file at the start, which is before crypto/x509 reads it.
var systemAuthorities = newAuthorities()

// authorities follows the file of the system's CAs, which crypto/x509 reads only once (S40).
type authorities struct {
	file  string
	mutex sync.Mutex
	read  os.FileInfo
	// Until the file changes, nil stands for the pool of crypto/x509.
	pool *x509.CertPool
}

func newAuthorities() *authorities {
	file := os.Getenv("SSL_CERT_FILE")
	for _, usual := range []string{"/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt"} {
		if _, err := os.Stat(usual); err == nil {
			file = cmp.Or(file, usual)
		}
	}
	read, _ := os.Stat(file)
	return &authorities{file: file, read: read}
}

// current returns the earlier pool while the file is missing or has no certificate.
func (a *authorities) current() *x509.CertPool {
	a.mutex.Lock()
	defer a.mutex.Unlock()
	now, err := os.Stat(a.file)
	if err != nil || os.SameFile(now, a.read) && now.ModTime().Equal(a.read.ModTime()) && now.Size() == a.read.Size() {
		return a.pool
	}
	pool := x509.NewCertPool()
	add := func(file string) bool {
		text, err := os.ReadFile(file)
		return err == nil && pool.AppendCertsFromPEM(text)
	}
	if !add(a.file) {
		return a.pool
	}
	// crypto/x509 trusts these directories beside the file.
	directories := cmp.Or(os.Getenv("SSL_CERT_DIR"), "/etc/ssl/certs:/etc/pki/tls/certs")
	for _, directory := range filepath.SplitList(directories) {
		entries, _ := os.ReadDir(directory)
		for _, entry := range entries {
			add(filepath.Join(directory, entry.Name()))
		}
	}
	a.read, a.pool = now, pool
	return pool
}

func (a *authorities) dial(ctx context.Context, network, address string) (net.Conn, error) {
	dialer := tls.Dialer{NetDialer: &net.Dialer{Timeout: connectTimeout}, Config: &tls.Config{RootCAs: a.current()}}
	return dialer.DialContext(ctx, network, address)
}

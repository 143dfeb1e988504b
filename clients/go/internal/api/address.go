package api

import (
	"bytes"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"net/url"
	"strings"
)

// parseAddress splits a URL such as https://alpha:1801,beta:1801#sha256:... into the members' URLs and the fingerprint.
// Its errors do not quote the URL, which may contain a password.
func parseAddress(address string) (members []string, fingerprint []byte, err error) {
	address, fragment, isPinned := strings.Cut(address, "#")
	scheme, hosts, _ := strings.Cut(address, "://")
	if scheme != "http" && scheme != "https" {
		return nil, nil, errors.New("the server's URL must begin with http:// or https://")
	}
	listed := strings.Split(strings.TrimSuffix(hosts, "/"), ",")
	for _, host := range listed {
		member, err := url.Parse(scheme + "://" + host)
		if err != nil || member.Host != host || member.Hostname() == "" || len(listed) > 1 && member.Port() == "" {
			return nil, nil, errors.New("the server's URL must list hosts and ports, as in https://alpha:1801,beta:1801")
		}
		members = append(members, member.String())
	}
	if isPinned {
		digits, hasPrefix := strings.CutPrefix(fragment, "sha256:")
		fingerprint, err = hex.DecodeString(digits)
		if err != nil || !hasPrefix || len(fingerprint) != sha256.Size || scheme != "https" {
			return nil, nil, errors.New("a fingerprint needs https://, and is #sha256: with 64 hexadecimal digits")
		}
	}
	return members, fingerprint, nil
}

// pinned trusts only the CA whose public key has this fingerprint. That CA signs for its own servers alone, so their
// names do not matter.
func pinned(fingerprint []byte) *tls.Config {
	return &tls.Config{
		InsecureSkipVerify: true, // VerifyConnection replaces the check against the system's CAs.
		VerifyConnection: func(state tls.ConnectionState) error {
			roots := x509.NewCertPool()
			for _, certificate := range state.PeerCertificates {
				if digest := sha256.Sum256(certificate.RawSubjectPublicKeyInfo); bytes.Equal(digest[:], fingerprint) {
					roots.AddCert(certificate)
				}
			}
			if _, err := state.PeerCertificates[0].Verify(x509.VerifyOptions{Roots: roots}); err != nil {
				return fmt.Errorf("the server's certificate is not valid for the fingerprint in the URL: %w", err)
			}
			return nil
		},
	}
}

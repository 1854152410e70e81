// Package security says how a Go program connects. ../../lib/secured.py describes the variables.
package security

import (
	"crypto/tls"
	"crypto/x509"
	"os"
)

// Mechanism is that of the login, or empty. User is who logs in.
var Mechanism, User = os.Getenv("CLIENT_MECHANISM"), os.Getenv("CLIENT_USER")

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// Secret is the password or the token.
func Secret() string {
	return string(must(os.ReadFile(os.Getenv("CLIENT_SECRET_FILE"))))
}

// TLS is nil for a listener without TLS.
func TLS() *tls.Config {
	authority := os.Getenv("CLIENT_CA_FILE")
	if authority == "" {
		return nil
	}
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(must(os.ReadFile(authority)))
	if certificate := os.Getenv("CLIENT_CERT_FILE"); certificate != "" {
		config.Certificates = []tls.Certificate{must(tls.LoadX509KeyPair(certificate, os.Getenv("CLIENT_KEY_FILE")))}
	}
	return config
}

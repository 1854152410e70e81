package main

import (
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/oauth"

	"streambus/clients/security"
)

// secured adds TLS and the login to the options of a client.
func secured(options ...kgo.Opt) []kgo.Opt {
	if config := security.TLS(); config != nil {
		options = append(options, kgo.DialTLSConfig(config))
	}
	if security.Mechanism == "OAUTHBEARER" {
		options = append(options, kgo.SASL(oauth.Auth{Token: security.Secret()}.AsMechanism()))
	}
	return options
}

func newClient(options ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(secured(options...)...)
}

func newSession(options ...kgo.Opt) (*kgo.GroupTransactSession, error) {
	return kgo.NewGroupTransactSession(secured(options...)...)
}

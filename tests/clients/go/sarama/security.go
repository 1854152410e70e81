package main

import (
	"github.com/IBM/sarama"

	"streambus/clients/security"
)

type tokenFile struct{}

// Token is what OAUTHBEARER sends.
func (tokenFile) Token() (*sarama.AccessToken, error) {
	return &sarama.AccessToken{Token: security.Secret()}, nil
}

// secure adds TLS and the login. sarama brings no SCRAM of its own.
func secure(config *sarama.Config) {
	config.Net.TLS.Config = security.TLS()
	config.Net.TLS.Enable = config.Net.TLS.Config != nil
	if security.Mechanism != "" {
		login := &config.Net.SASL
		login.Enable, login.Mechanism = true, sarama.SASLMechanism(security.Mechanism)
		login.User, login.Password, login.TokenProvider = security.User, security.Secret(), tokenFile{}
	}
}

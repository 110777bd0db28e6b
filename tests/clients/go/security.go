// Encryption and login of both clients, from the variables that ../README.md lists.

package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"os"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

var mechanism, user, secret = os.Getenv("DRIVER_MECHANISM"), os.Getenv("DRIVER_USER"), os.Getenv("DRIVER_SECRET")

var logins = map[string]sasl.Mechanism{
	"PLAIN":         plain.Auth{User: user, Pass: secret}.AsMechanism(),
	"SCRAM-SHA-256": scram.Auth{User: user, Pass: secret}.AsSha256Mechanism(),
	"SCRAM-SHA-512": scram.Auth{User: user, Pass: secret}.AsSha512Mechanism(),
	"OAUTHBEARER":   oauth.Auth{Token: secret}.AsMechanism(),
}

// encryption is nil for connections without TLS.
func encryption() *tls.Config {
	file := os.Getenv("DRIVER_CA")
	if file == "" {
		return nil
	}
	trusted, err := os.ReadFile(file)
	if err != nil {
		panic(err)
	}
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(trusted)
	if identity := os.Getenv("DRIVER_IDENTITY"); identity != "" {
		own, err := tls.LoadX509KeyPair(identity, identity)
		if err != nil {
			panic(err)
		}
		config.Certificates = []tls.Certificate{own}
	}
	return config
}

func franzClient(options ...kgo.Opt) (*kgo.Client, error) {
	if config := encryption(); config != nil {
		options = append(options, kgo.DialTLSConfig(config))
	}
	if mechanism != "" {
		options = append(options, kgo.SASL(logins[mechanism]))
	}
	return kgo.NewClient(options...)
}

func saramaSecurity(config *sarama.Config) {
	config.Net.TLS.Config = encryption()
	config.Net.TLS.Enable = config.Net.TLS.Config != nil
	if mechanism != "" {
		login := &config.Net.SASL
		login.Enable, login.Mechanism, login.User, login.Password = true, sarama.SASLMechanism(mechanism), user, secret
		login.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient { return &saramaScram{} }
		login.TokenProvider = saramaTokens{}
	}
}

type saramaTokens struct{}

func (saramaTokens) Token() (*sarama.AccessToken, error) {
	return &sarama.AccessToken{Token: secret}, nil
}

// saramaScram borrows the messages of SCRAM from franz-go: sarama leaves them to the application.
type saramaScram struct {
	session sasl.Session
	message []byte
	done    bool
}

func (s *saramaScram) Begin(_, _, _ string) (err error) {
	s.session, s.message, err = logins[mechanism].Authenticate(context.Background(), "")
	return err
}

func (s *saramaScram) Step(challenge string) (_ string, err error) {
	if challenge != "" {
		s.done, s.message, err = s.session.Challenge([]byte(challenge))
	}
	return string(s.message), err
}

func (s *saramaScram) Done() bool { return s.done }

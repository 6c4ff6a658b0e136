package mq

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"regexp"
	"strconv"
	"strings"
	"time"
)

const (
	defaultPort            = "9650"
	defaultTimeout         = 30 * time.Second
	defaultDeliveryTimeout = 2 * time.Minute
	defaultBufferBytes     = 32 << 20

	// Brokers remember an idempotency key for at least twice as long.
	maxTimeout = time.Minute
	// After 15 minutes a partition may have forgotten a producer, and would store its retry a second time.
	maxDeliveryTimeout = 10 * time.Minute
)

// Config configures a [Client]. The zero value connects as mqctl does, by the variables MQ_BROKERS, MQ_CA, MQ_TOKEN, MQ_USER
// and MQ_PASSWORD.
type Config struct {
	// Brokers has addresses of the form host, host:port or [::1]:port. The default is MQ_BROKERS, or else 127.0.0.1:9650.
	Brokers []string
	// TLS enables encryption; see [LoadTLS]. The default is to use TLS only if MQ_CA names a certificate authority.
	TLS *tls.Config

	// User and Password authenticate the client. The default of Password is MQ_PASSWORD. Without a User, a Token or a client
	// certificate, the client uses MQ_TOKEN, or else MQ_USER.
	User, Password string
	// Token returns a bearer token. It is called before each request, so it should cache its result. If it fails, the
	// request is retried.
	Token func(context.Context) (string, error)

	// Timeout limits how long a call other than Send is retried. The default is 30 seconds, and the maximum a minute.
	Timeout time.Duration
	// DeliveryTimeout limits how long each record of Send is retried. The default is 2 minutes, and the maximum 10.
	DeliveryTimeout time.Duration
	// BufferBytes limits the memory of unconfirmed records. Send and SendOnce block while the buffer is full. The default is
	// 32 MiB.
	BufferBytes int64

	// SendHook and HandlerHook run around each send and each handler, for tracing or metrics. The module mq/mqotel has both for
	// OpenTelemetry.
	SendHook    SendHook
	HandlerHook HandlerHook

	// Logger reports reconnections and failures that no call returns. The default is [slog.Default].
	Logger *slog.Logger
}

// LoadTLS reads PEM files. Without caFile, the system's certificate authorities are trusted. With certFile and keyFile, the
// client authenticates with that certificate (mutual TLS).
func LoadTLS(caFile, certFile, keyFile string) (*tls.Config, error) {
	config := &tls.Config{}
	if caFile != "" {
		pem, err := os.ReadFile(caFile)
		if err != nil {
			return nil, fmt.Errorf("mq: reading the certificate authority: %w", err)
		}
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("mq: %s has no certificate in PEM format", caFile)
		}
	}

	if certFile != "" || keyFile != "" {
		identity, err := tls.LoadX509KeyPair(certFile, keyFile)
		if err != nil {
			return nil, fmt.Errorf("mq: reading the client certificate: %w", err)
		}
		config.Certificates = []tls.Certificate{identity}
	}
	return config, nil
}

// complete fills in the defaults, and checks the result.
func (c *Config) complete() error {
	c.Timeout = cmp.Or(c.Timeout, defaultTimeout)
	c.DeliveryTimeout = cmp.Or(c.DeliveryTimeout, defaultDeliveryTimeout)
	c.BufferBytes = cmp.Or(c.BufferBytes, defaultBufferBytes)
	c.Logger = cmp.Or(c.Logger, slog.Default())

	switch {
	case c.Timeout < 0 || c.Timeout > maxTimeout:
		return invalid("Timeout is %v; expected up to %v", c.Timeout, maxTimeout)
	case c.DeliveryTimeout < 0 || c.DeliveryTimeout > maxDeliveryTimeout:
		return invalid("DeliveryTimeout is %v; expected up to %v", c.DeliveryTimeout, maxDeliveryTimeout)
	case c.BufferBytes < 0:
		return invalid("BufferBytes is %d; expected a positive size", c.BufferBytes)
	}
	return errors.Join(c.completeBrokers(), c.completeTLS(), c.completeLogin())
}

func (c *Config) completeBrokers() error {
	given := strings.Join(c.Brokers, ",")
	if len(c.Brokers) == 0 {
		given = cmp.Or(variable("MQ_BROKERS"), "127.0.0.1")
	}

	c.Brokers = nil
	for text := range strings.SplitSeq(given, ",") {
		if text = strings.TrimSpace(text); text == "" {
			continue
		}
		address, err := parseAddress(text)
		if err != nil {
			return err
		}
		c.Brokers = append(c.Brokers, address)
	}

	// An empty variable of the program must not lead to the default cluster.
	if len(c.Brokers) == 0 {
		return invalid("no broker is named; expected host:port")
	}
	return nil
}

func (c *Config) completeTLS() (err error) {
	if caFile := variable("MQ_CA"); c.TLS == nil && caFile != "" {
		c.TLS, err = LoadTLS(caFile, "", "")
	}
	return err
}

func (c *Config) completeLogin() error {
	hasCertificate := c.TLS != nil && (len(c.TLS.Certificates) > 0 || c.TLS.GetClientCertificate != nil)
	if c.User == "" && c.Token == nil && !hasCertificate {
		if token := variable("MQ_TOKEN"); token != "" {
			c.Token = func(context.Context) (string, error) { return token, nil }
		} else {
			c.User = variable("MQ_USER")
		}
	}
	if c.User != "" {
		c.Password = cmp.Or(c.Password, variable("MQ_PASSWORD"))
	}

	if (c.User == "") != (c.Password == "") || (c.User != "" && c.Token != nil) {
		return invalid("expected a user with a password (MQ_USER and MQ_PASSWORD), or a token")
	}
	return nil
}

// variable treats a blank environment variable as unset.
func variable(name string) string {
	if value := os.Getenv(name); strings.TrimSpace(value) != "" {
		return value
	}
	return ""
}

var addressPattern = regexp.MustCompile(`^([\w.-]+|\[[\da-fA-F:.]+\])(?::(\d+))?$`)

// parseAddress returns host:port.
func parseAddress(text string) (string, error) {
	address := strings.TrimSuffix(strings.TrimPrefix(text, "http://"), "/")
	if ip, err := netip.ParseAddr(address); err == nil {
		return net.JoinHostPort(ip.String(), defaultPort), nil
	}

	if parts := addressPattern.FindStringSubmatch(address); parts != nil {
		port := cmp.Or(parts[2], defaultPort)
		if number, err := strconv.ParseUint(port, 10, 16); err == nil && number > 0 {
			return parts[1] + ":" + port, nil
		}
	}
	return "", invalid("%q is not a broker's address; write host, host:port or [::1]:port, and configure TLS separately", text)
}

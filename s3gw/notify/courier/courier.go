// Package courier carries events to those whom an operator wants told: over HTTP, and
// through the brokers that others read from.
//
// A target is declared in the configuration of the gateways, with its address and
// what proves who we are; a client names it by its ARN and can give no address. Send
// returns nil when the target has taken the event for good:
//
//	webhook   any answer of the 200s. Redirects are not followed
//	kafka     all in-sync replicas of the partition have the record
//	nats      a stream of JetStream has the message
//	redis     the server has executed the command
//
// Whatever a target does, a Send ends with its context, and nothing of it is sent
// later. A target whose connection is lost, or whose secrets have changed in their
// files, is connected to again by the next Send.
//
// The package does not know queues, nor when to try again: who calls it does.
package courier

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"ashlar"
	"ashlar/s3gw/notify"
	"ashlar/s3gw/textfile"
	"ashlar/s3gw/trust"
)

// SendTimeout bounds one attempt to send an event.
const SendTimeout = 10 * time.Second

// The kinds of targets.
const (
	KindWebhook = "webhook"
	KindKafka   = "kafka"
	KindNATS    = "nats"
	KindRedis   = "redis"
)

// Config declares a target.
type Config struct {
	// Name is what clients call it, in its ARN: 1 to 64 of a-z, 0-9 and "-".
	Name string `toml:"name"`
	// Kind is webhook, kafka, nats or redis.
	Kind string `toml:"kind"`
	// Address is the URL of a webhook; the brokers of Kafka as HOST:PORT, or the
	// servers of NATS as URLs, with commas in between; or HOST:PORT of Redis.
	Address string `toml:"address"`
	// Topic is the topic of Kafka, or the subject of NATS, which a stream must listen
	// to, or the key in Redis.
	Topic string `toml:"topic,omitempty"`
	// Format is for Redis: access appends each event to a list, and namespace keeps the
	// last event of each object in a hash.
	Format string `toml:"format,omitempty"`
	// TokenFile holds what is sent to a webhook as a bearer token, or to NATS. This file
	// and those below are read again when they change.
	TokenFile string `toml:"token-file,omitempty"`
	// User and what PasswordFile holds are for Kafka, NATS and Redis. SASL is Kafka's
	// mechanism: scram-sha-512 if empty, scram-sha-256 or plain.
	User         string `toml:"user,omitempty"`
	PasswordFile string `toml:"password-file,omitempty"`
	SASL         string `toml:"sasl,omitempty"`
	// TLS has Kafka, NATS and Redis reached by TLS; a CAFile does too.
	TLS bool `toml:"tls,omitempty"`
	// CAFile holds the certificates, in PEM, that a target's own must lead to; empty
	// takes those of the system.
	CAFile string `toml:"ca-file,omitempty"`
	// Unencrypted allows a token or password to go to another machine without TLS.
	Unencrypted bool `toml:"unencrypted,omitempty"`
}

// ARN is how clients name the target.
func (c *Config) ARN() string { return notify.ARN(c.Name, c.Kind) }

// Target takes events. It may be called from many goroutines.
type Target interface {
	// Send sends an event with its record. An error says that the target may not have
	// it: it is to be sent again.
	Send(ctx context.Context, e *notify.Event, record []byte) error
	Close()
}

// kinds has two functions for each kind of target: check validates the target's settings, and client reads
// the files that they name and returns the function that connects to the target.
var kinds = map[string]struct {
	check  func(*Config) error
	client func(*Config) (connect, error)
}{
	KindWebhook: {checkWebhook, webhookClient},
	KindKafka:   {checkKafka, kafkaClient},
	KindNATS:    {checkNATS, natsClient},
	KindRedis:   {checkRedis, redisClient},
}

// Check rejects the settings that Open would reject whatever the target's files hold. It reads none.
func (c *Config) Check() error {
	if err := notify.CheckName(c.Name); err != nil {
		return err
	}
	kind, known := kinds[c.Kind]
	if !known {
		return fmt.Errorf("kind %q: want webhook, kafka, nats or redis", c.Kind)
	}
	return kind.check(c)
}

// Open returns a target; it does not have to be there yet. Errors have kind Invalid.
func Open(c Config) (Target, error) {
	err := c.Check()
	var t *target
	if err == nil {
		t, err = newTarget(c)
	}
	if err != nil {
		return nil, ashlar.E("notify: target", c.Name, ashlar.Invalid, err)
	}
	return t, nil
}

// secret reads a file that holds one word; an empty path is no word.
func secret(path string) (string, error) {
	if path == "" {
		return "", nil
	}
	return textfile.Secret(path)
}

// readable reports whether a password that is sent as it is can be read on the way to
// one of the servers, each HOST:PORT or a URL, with commas, and the operator has not accepted that.
func (c *Config) readable() bool {
	if c.TLS || c.CAFile != "" || c.Unencrypted {
		return false
	}
	return slices.ContainsFunc(strings.Split(c.Address, ","), func(server string) bool {
		u, err := serverURL(server)
		return err != nil || u.Scheme != "tls" && !trust.Local(u.Hostname())
	})
}

// serverURL reads one server of an address.
func serverURL(server string) (*url.URL, error) {
	server = strings.TrimSpace(server)
	if !strings.Contains(server, "://") {
		server = "//" + server
	}
	return url.Parse(server)
}

var errReadable = errors.New("a password or token would be sent unencrypted to another machine: set tls = true")

// dial connects to a server. A connection that is closed drops what the server has not
// taken yet, so that nothing of it arrives when others have sent newer events.
func dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := (&net.Dialer{Timeout: SendTimeout}).DialContext(ctx, network, address)
	if c, ok := conn.(*net.TCPConn); ok {
		_ = c.SetLinger(0) // only a closed connection has an error here
	}
	return conn, err
}

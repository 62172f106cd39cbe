package courier

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"ashlar/s3gw/notify"
	"ashlar/s3gw/trust"
)

// natsTarget publishes each event to a subject that a stream of JetStream listens to:
// NATS by itself acknowledges nothing.
type natsTarget struct {
	conn    *nats.Conn
	stream  jetstream.JetStream
	subject string
	ended   atomic.Bool
}

func checkNATS(c *Config) error {
	if c.Topic == "" || c.Address == "" {
		return errors.New("nats needs address (nats://HOST:PORT, with commas) and topic, the subject")
	}
	for server := range strings.SplitSeq(c.Address, ",") {
		if u, err := serverURL(server); err != nil || u.Hostname() == "" {
			return fmt.Errorf("address %q: want nats://HOST:PORT", server)
		}
	}
	switch {
	case (c.TokenFile != "" || c.PasswordFile != "") && c.readable():
		return errReadable
	case c.TokenFile != "" && c.User != "":
		return errors.New("token-file and user exclude each other")
	case c.User != "" && c.PasswordFile == "":
		return errors.New("user needs password-file")
	}
	return nil
}

func natsClient(c *Config) (connect, error) {
	opts, err := c.natsLogin()
	if err != nil {
		return nil, err
	}
	// The library's own reconnecting holds its lock while it connects, so that neither
	// Publish nor Close ends in time, and keeps the first secrets. The next Send connects.
	opts = append(opts, nats.Name("ashlar"), nats.NoReconnect(), nats.Timeout(SendTimeout), nats.SkipHostLookup(),
		nats.PingInterval(pingEvery), nats.MaxPingsOutstanding(int(pingWait/pingEvery)), nats.FlusherTimeout(pingWait), nats.ReconnectOnFlusherError())
	return func(ctx context.Context) (client, error) {
		n := &natsTarget{subject: c.Topic}
		own := append(opts[:len(opts):len(opts)], nats.SetCustomDialer(natsDialer{ctx}), nats.ClosedHandler(func(*nats.Conn) { n.ended.Store(true) }))
		var err error
		if n.conn, err = nats.Connect(c.Address, own...); err != nil {
			return nil, err
		}
		n.stream, err = jetstream.New(n.conn)
		if err != nil {
			n.conn.Close()
			return nil, err
		}
		return n, nil
	}, nil
}

// natsLogin are the options that say who we are, and whom we trust.
func (c *Config) natsLogin() (opts []nats.Option, err error) {
	if c.TLS || c.CAFile != "" {
		t, err := trust.TLS(c.CAFile)
		if err != nil {
			return nil, err
		}
		opts = append(opts, nats.Secure(t))
	}
	token, err := secret(c.TokenFile)
	if err != nil {
		return nil, err
	}
	password, err := secret(c.PasswordFile)
	if err != nil {
		return nil, err
	}
	switch {
	case token != "":
		opts = append(opts, nats.Token(token))
	case c.User != "":
		opts = append(opts, nats.UserInfo(c.User, password))
	}
	return opts, nil
}

// natsDialer connects until its context ends, which also closes what it has connected: the
// library itself can be ended only when it is done with its handshake.
type natsDialer struct{ ctx context.Context }

// Dial implements nats.CustomDialer.
func (d natsDialer) Dial(network, address string) (net.Conn, error) {
	conn, err := dial(d.ctx, network, address)
	if err == nil {
		context.AfterFunc(d.ctx, func() { conn.Close() })
	}
	return conn, err
}

// send publishes the record. The id lets the stream drop an event that it has.
func (n *natsTarget) send(ctx context.Context, e *notify.Event, record []byte) error {
	_, err := n.stream.Publish(ctx, n.subject, record, jetstream.WithMsgID(e.ID))
	return err
}

func (n *natsTarget) lost() bool { return n.ended.Load() }

func (n *natsTarget) close() { n.conn.Close() }

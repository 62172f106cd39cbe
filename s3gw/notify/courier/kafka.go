package courier

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"ashlar/s3gw/notify"
	"ashlar/s3gw/trust"
)

// kafka produces a record for each event, keyed by bucket and key, so that those of
// one key stay in order.
type kafka struct {
	client *kgo.Client
	// trouble is why the last connection failed, empty after one that did not.
	trouble atomic.Value
	// refused says that the brokers refused something. The library keeps some such answers
	// for ever, also when the operator has mended what was wrong.
	refused atomic.Bool
	// plain has the next client do without idempotent writes, which need a right of their
	// own before Kafka 3.0.
	plain *atomic.Bool
}

const (
	// kafkaID is the header of a record that holds the event's id.
	kafkaID = "ashlar-event-id"
	// kafkaAnswer is how long a broker may take for what needs no disk; then another one is
	// asked.
	kafkaAnswer = 4 * time.Second
	// kafkaLook is how soon a partition's new leader is looked for again.
	kafkaLook = time.Second
)

func checkKafka(c *Config) error {
	switch {
	case c.Topic == "" || c.Address == "":
		return errors.New("kafka needs address (brokers as HOST:PORT, with commas) and topic")
	case c.User == "":
		return nil
	case c.PasswordFile == "":
		return errors.New("user needs password-file")
	case c.SASL == "plain" && c.readable():
		return errReadable
	case !slices.Contains([]string{"", "scram-sha-512", "scram-sha-256", "plain"}, c.SASL):
		return fmt.Errorf("sasl %q: want scram-sha-512, scram-sha-256 or plain", c.SASL)
	}
	return nil
}

func kafkaClient(c *Config) (connect, error) {
	opts := []kgo.Opt{
		kgo.SeedBrokers(strings.Split(c.Address, ",")...), kgo.DefaultProduceTopic(c.Topic), kgo.ClientID("ashlar"),
		kgo.RequiredAcks(kgo.AllISRAcks()), kgo.ProducerLinger(0), kgo.DisableClientMetrics(),
		// Without this a record that was sent and not answered outlives every time-out. What
		// is given up raises the epoch of the producer, so that it cannot arrive later.
		kgo.AllowIdempotentProduceCancellation(),
		kgo.RecordDeliveryTimeout(SendTimeout), kgo.ProduceRequestTimeout(SendTimeout), kgo.RequestTimeoutOverhead(kafkaAnswer),
		kgo.MetadataMinAge(kafkaLook), kgo.Dialer(dial),
	}
	if c.TLS || c.CAFile != "" {
		t, err := trust.TLS(c.CAFile)
		if err != nil {
			return nil, err
		}
		opts = append(opts, kgo.Dialer(dialTLS(t)))
	}
	if c.User != "" {
		m, err := c.mechanism()
		if err != nil {
			return nil, err
		}
		opts = append(opts, kgo.SASL(m))
	}
	var plain atomic.Bool
	return func(context.Context) (client, error) {
		k := &kafka{plain: &plain}
		own := append(opts[:len(opts):len(opts)], kgo.WithHooks(k))
		if plain.Load() {
			own = append(own, kgo.DisableIdempotentWrite())
		}
		var err error
		k.client, err = kgo.NewClient(own...)
		return k, err
	}, nil
}

// dialTLS connects to a broker by TLS.
func dialTLS(trusted *tls.Config) func(ctx context.Context, network, address string) (net.Conn, error) {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, SendTimeout)
		defer cancel()
		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		own := trusted.Clone()
		own.ServerName, _, _ = net.SplitHostPort(address)
		t := tls.Client(conn, own)
		if err := t.HandshakeContext(ctx); err != nil {
			conn.Close()
			return nil, err
		}
		return t, nil
	}
}

// OnBrokerConnect implements kgo.HookBrokerConnect.
func (k *kafka) OnBrokerConnect(_ kgo.BrokerMetadata, _ time.Duration, _ net.Conn, err error) {
	trouble := ""
	if err != nil {
		trouble = err.Error()
	}
	k.trouble.Store(trouble)
}

// mechanism is how the user proves who it is.
func (c *Config) mechanism() (sasl.Mechanism, error) {
	password, err := secret(c.PasswordFile)
	if err != nil {
		return nil, err
	}
	auth := scram.Auth{User: c.User, Pass: password}
	switch c.SASL {
	case "scram-sha-256":
		return auth.AsSha256Mechanism(), nil
	case "plain":
		return plain.Auth{User: c.User, Pass: password}.AsMechanism(), nil
	}
	return auth.AsSha512Mechanism(), nil
}

func (k *kafka) send(ctx context.Context, e *notify.Event, record []byte) error {
	// The time of a record is when it is sent: the time-out of its delivery counts from it.
	r := &kgo.Record{
		Key: []byte(e.Bucket + "/" + e.Key), Value: record,
		Headers: []kgo.RecordHeader{{Key: kafkaID, Value: []byte(e.ID)}},
	}
	err := k.client.ProduceSync(ctx, r).FirstErr()
	if answer := (*kerr.Error)(nil); errors.As(err, &answer) {
		if answer == kerr.ClusterAuthorizationFailed {
			k.plain.Store(true)
		}
		k.refused.Store(true)
	}
	if trouble, _ := k.trouble.Load().(string); err != nil && trouble != "" {
		err = fmt.Errorf("%w; the last connection failed: %s", err, trouble)
	}
	return err
}

func (k *kafka) lost() bool { return k.refused.Load() }

func (k *kafka) close() { k.client.Close() }

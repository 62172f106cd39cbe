package courier

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// rejects checks that the target accepts nothing for a while, however often it is asked.
func rejects(t *testing.T, target Target, while time.Duration) {
	t.Helper()
	for end := time.Now().Add(while); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		err := target.Send(ctx, event("1"), []byte("one"))
		cancel()
		if err == nil {
			t.Fatal("the target took an event")
		}
	}
}

func takes(t *testing.T, target Target) {
	t.Helper()
	until(t, bounded(t), func(ctx context.Context) error { return target.Send(ctx, event("1"), []byte("one")) })
}

func rewrite(t *testing.T, path, content string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

// TestNATSRejectsLogins: a server that has rejected many logins accepts one once it knows the client
// again.
func TestNATSRejectsLogins(t *testing.T) {
	slow(t)
	s := serving(t, &server.Options{Authorization: "another"})
	n := opened(t, Config{Name: "bus", Kind: KindNATS, Address: s.ClientURL(), Topic: "events", TokenFile: file(t, "t0ken")})
	rejects(t, n, 3*time.Second) // a client of the library gives up at its second login
	port := s.Addr().(*net.TCPAddr).Port
	s.Shutdown()
	s.WaitForShutdown()
	s = serving(t, &server.Options{Port: port, Authorization: "t0ken"})
	rejects(t, n, connectPause+connectPause/4) // there is no stream yet
	addStream(t, login(t, s), "events")
	takes(t, n)
}

// login connects to a server as somebody else.
func login(t *testing.T, s *server.Server) *nats.Conn {
	t.Helper()
	conn, err := nats.Connect(s.ClientURL(), nats.Token("t0ken"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Close)
	return conn
}

func addStream(t *testing.T, conn *nats.Conn, subject string) {
	t.Helper()
	js, err := jetstream.New(conn)
	if err == nil {
		_, err = js.CreateStream(bounded(t), jetstream.StreamConfig{Name: "EVENTS", Subjects: []string{subject}, Storage: jetstream.MemoryStorage})
	}
	if err != nil {
		t.Fatal(err)
	}
}

// TestSecretsChange: a new password or token is read from its file, and a file that cannot be used leaves
// the old one in force.
func TestSecretsChange(t *testing.T) {
	slow(t)
	var token atomic.Value
	token.Store("right")
	hook := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer "+token.Load().(string) {
			w.WriteHeader(http.StatusUnauthorized)
		}
	}))
	t.Cleanup(hook.Close)
	bus := streaming(t, 0, t.TempDir())
	addStream(t, login(t, bus), "events")
	kafka := brokers(t, kfake.EnableSASL(), kfake.Superuser("SCRAM-SHA-512", "me", "right"))
	secret := func(c Config, right string) {
		t.Run(c.Kind, func(t *testing.T) {
			t.Parallel()
			path := file(t, "wrong")
			if c.User != "" {
				c.PasswordFile = path
			} else {
				c.TokenFile = path
			}
			target := opened(t, c)
			rejects(t, target, connectPause+connectPause/4)
			rewrite(t, path, right)
			takes(t, target)
			rewrite(t, path, "")
			time.Sleep(filesLook)
			takes(t, target)
			rewrite(t, path, "wrong")
			until(t, bounded(t), func(ctx context.Context) error {
				if target.Send(ctx, event("1"), []byte("one")) == nil {
					return errors.New("the old secret is still in force")
				}
				return nil
			})
		})
	}
	secret(Config{Name: "x", Kind: KindWebhook, Address: hook.URL}, "right")
	secret(Config{Name: "x", Kind: KindNATS, Address: bus.ClientURL(), Topic: "events"}, "t0ken")
	secret(Config{Name: "x", Kind: KindKafka, Address: kafka.ListenAddrs()[0], Topic: "events", User: "me"}, "right")
}

// stranger is the certificate of somebody whom no server knows.
func stranger(t *testing.T) string {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	c := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, c, c, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
}

// TestCertificatesChange: the file of those whom we trust may change as well.
func TestCertificatesChange(t *testing.T) {
	slow(t)
	source := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	source.Config.ErrorLog = log.New(io.Discard, "", 0)
	source.StartTLS()
	t.Cleanup(source.Close)
	right := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: source.Certificate().Raw}))
	own := &tls.Config{Certificates: source.TLS.Certificates}
	bus := serving(t, &server.Options{TLSConfig: own, TLSTimeout: 10})
	trusted := file(t, right)
	conn, err := nats.Connect(bus.ClientURL(), nats.RootCAs(trusted))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	addStream(t, conn, "events")
	kafka := brokers(t, kfake.TLS(own))
	for _, c := range []Config{
		{Name: "x", Kind: KindWebhook, Address: source.URL}, {Name: "x", Kind: KindNATS, Address: bus.ClientURL(), Topic: "events"},
		{Name: "x", Kind: KindKafka, Address: kafka.ListenAddrs()[0], Topic: "events"},
	} {
		t.Run(c.Kind, func(t *testing.T) {
			t.Parallel()
			c.CAFile = file(t, stranger(t))
			target := opened(t, c)
			rejects(t, target, connectPause+connectPause/4)
			rewrite(t, c.CAFile, right)
			takes(t, target)
		})
	}
}

// TestKafkaMakesTrouble: a topic that comes later, leaders that change and replicas that are
// missing are no reason to lose an event.
func TestKafkaMakesTrouble(t *testing.T) {
	slow(t)
	c := brokers(t)
	k := opened(t, Config{Name: "log", Kind: KindKafka, Address: strings.Join(c.ListenAddrs(), ","), Topic: "later"})
	rejects(t, k, connectPause+connectPause/4)
	if err := c.CreateTopic("later", 1, nil); err != nil {
		t.Fatal(err)
	}
	takes(t, k)
	for range 3 {
		leader := c.LeaderFor("later", 0)
		if err := c.MoveTopicPartition("later", 0, (leader+1)%3); err != nil {
			t.Fatal(err)
		}
		takes(t, k)
	}
	stop := reject(c, kmsg.Produce, func(r kmsg.Request) kmsg.Response {
		asked := r.(*kmsg.ProduceRequest)
		response := asked.ResponseKind().(*kmsg.ProduceResponse)
		for _, topic := range asked.Topics {
			at := kmsg.NewProduceResponseTopic()
			at.Topic, at.TopicID = topic.Topic, topic.TopicID
			for _, p := range topic.Partitions {
				part := kmsg.NewProduceResponseTopicPartition()
				part.Partition, part.ErrorCode = p.Partition, kerr.NotEnoughReplicas.Code
				at.Partitions = append(at.Partitions, part)
			}
			response.Topics = append(response.Topics, at)
		}
		return response
	})
	rejects(t, k, connectPause+connectPause/4)
	stop()
	takes(t, k)
	if err := errors.Join(c.DeleteTopic("later"), c.CreateTopic("later", 2, nil)); err != nil {
		t.Fatal(err)
	}
	takes(t, k)
	if err := c.RemoveNode(c.LeaderFor("later", 0)); err != nil {
		t.Fatal(err)
	}
	takes(t, k)
}

// reject makes the brokers respond to requests of a kind with an error, until it is told to stop.
func reject(c *kfake.Cluster, kind kmsg.Key, response func(kmsg.Request) kmsg.Response) (stop func()) {
	var stopped atomic.Bool
	c.ControlKey(int16(kind), func(r kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		if stopped.Load() {
			return nil, nil, false
		}
		return response(r), nil, true
	})
	return func() { stopped.Store(true) }
}

// TestKafkaRejects: what the brokers rejected for a while is accepted later, whatever the library makes of
// the error.
func TestKafkaRejects(t *testing.T) {
	slow(t)
	producer := func(code int16) func(kmsg.Request) kmsg.Response {
		return func(r kmsg.Request) kmsg.Response {
			response := r.ResponseKind().(*kmsg.InitProducerIDResponse)
			response.ErrorCode = code
			return response
		}
	}
	for name, what := range map[string]struct {
		kind     kmsg.Key
		response func(kmsg.Request) kmsg.Response
	}{
		"logins": {kmsg.SASLAuthenticate, func(r kmsg.Request) kmsg.Response {
			response := r.ResponseKind().(*kmsg.SASLAuthenticateResponse)
			response.ErrorCode = kerr.SaslAuthenticationFailed.Code
			return response
		}},
		"producers": {kmsg.InitProducerID, producer(kerr.PolicyViolation.Code)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := brokers(t, kfake.EnableSASL(), kfake.Superuser("SCRAM-SHA-512", "me", "right"))
			stop := reject(c, what.kind, what.response)
			k := opened(t, Config{Name: "log", Kind: KindKafka, Address: c.ListenAddrs()[0], Topic: "events", User: "me", PasswordFile: file(t, "right")})
			rejects(t, k, 3*time.Second)
			stop()
			takes(t, k)
		})
	}
	t.Run("idempotence", func(t *testing.T) { // for ever, as before Kafka 3.0 without the permission
		t.Parallel()
		c := brokers(t)
		reject(c, kmsg.InitProducerID, producer(kerr.ClusterAuthorizationFailed.Code))
		takes(t, opened(t, Config{Name: "log", Kind: KindKafka, Address: c.ListenAddrs()[0], Topic: "events"}))
	})
}

// takesBeforeItIsStuck is takes without the last resort of replacing a client after stuckAfter.
func takesBeforeItIsStuck(t *testing.T, to Target) {
	t.Helper()
	inner := to.(*target)
	until(t, bounded(t), func(ctx context.Context) error {
		inner.mu.Lock()
		inner.mu.session.stuck.Store(nil)
		inner.mu.Unlock()
		return to.Send(ctx, event("1"), []byte("one"))
	})
}

// TestKafkaLosesABroker: a leader that is silent for ever keeps its events only until there is
// another leader.
func TestKafkaLosesABroker(t *testing.T) {
	slow(t)
	gates := map[string]*gate{}
	c := brokers(t, kfake.NumBrokers(3), kfake.SeedTopics(1, "one"), kfake.ListenFn(func(network, address string) (net.Listener, error) {
		g := newGate()
		ln, err := g.listen(network, address)
		if err == nil {
			gates[ln.Addr().String()] = g
		}
		return ln, err
	}))
	k := opened(t, Config{Name: "log", Kind: KindKafka, Address: strings.Join(c.ListenAddrs(), ","), Topic: "one"})
	takes(t, k)
	leader := c.LeaderFor("one", 0)
	silent := gates[c.ListenAddrs()[leader]]
	silent.shut(true)
	t.Cleanup(func() { silent.shut(false) })
	rejects(t, k, time.Second)
	if err := c.MoveTopicPartition("one", 0, (leader+1)%3); err != nil {
		t.Fatal(err)
	}
	takesBeforeItIsStuck(t, k)
}

// TestWebhookResponses: what counts is the status, and that it comes.
func TestWebhookResponses(t *testing.T) {
	t.Parallel()
	var status atomic.Int64
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Location", "/elsewhere")
		w.Header().Set("Retry-After", "3600")
		w.WriteHeader(int(status.Load()))
		if status.Load() == http.StatusOK { // a body that never ends
			_ = http.NewResponseController(w).Flush()
			<-r.Context().Done()
		}
	}))
	t.Cleanup(s.Close)
	w := opened(t, Config{Name: "hook", Kind: KindWebhook, Address: s.URL})
	for _, no := range []int64{301, 302, 307, 401, 404, 429, 500, 503} {
		status.Store(no)
		err := w.Send(bounded(t), event("1"), nil)
		if err == nil || !strings.Contains(err.Error(), fmt.Sprint(no)) {
			t.Errorf("%d: %v", no, err)
		}
	}
	status.Store(http.StatusOK)
	ctx := bounded(t)
	if err := w.Send(ctx, event("1"), nil); err != nil || ctx.Err() != nil {
		t.Errorf("a body that never ends: %v; the context: %v", err, ctx.Err())
	}
}

// TestWebhookByHTTP2: a connection that is dead without a word does not keep events for itself.
func TestWebhookByHTTP2(t *testing.T) {
	slow(t)
	g := newGate()
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.ProtoMajor != 2 {
			t.Error(r.Proto)
		}
	}))
	s.EnableHTTP2 = true
	s.StartTLS()
	t.Cleanup(s.Close)
	address := g.proxy(t, func() string { return s.Listener.Addr().String() })
	trusted := file(t, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw})))
	w := opened(t, Config{Name: "hook", Kind: KindWebhook, Address: "https://" + address, CAFile: trusted})
	takes(t, w)
	g.freeze()
	takesBeforeItIsStuck(t, w)
}

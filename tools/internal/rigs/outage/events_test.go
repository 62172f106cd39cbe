//go:build integration

package outage

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"ashlar/internal/seedtest"
	"ashlar/tools/dev"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/config/devparams"
	"ashlar/tools/internal/rigs/clustertest"
	"ashlar/tools/operate"
)

// listener is a webhook that counts what it is told, and is away at times.
type listener struct {
	away atomic.Bool
	mu   sync.Mutex
	told map[string]int // by event and key
}

func (l *listener) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var message struct {
		Records []struct {
			EventName string
			S3        struct{ Object struct{ Key string } }
		}
	}
	if l.away.Load() || json.NewDecoder(r.Body).Decode(&message) != nil {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, rec := range message.Records {
		l.told[rec.EventName+" "+rec.S3.Object.Key]++
	}
}

// TestEventsSurviveKills writes through two gateways that are killed again and again,
// while the webhook comes and goes: every change that was acknowledged is told.
func TestEventsSurviveKills(t *testing.T) {
	t.Parallel()
	const kills, changesPerKill = 8, 64
	l := &listener{told: map[string]int{}}
	hook := httptest.NewServer(l)
	defer hook.Close()
	cfg := clustertest.Smallest(t)
	cfg.Gateways, cfg.Webhook = 2, hook.URL
	p, err := dev.StartProcesses(t.Context(), cfg, dev.Options{Program: devtest.Program(t)})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	cfg = p.Config()
	admin := clustertest.S3Client(t, p.S3(), cfg)
	clustertest.MakeBucket(t, admin)
	if _, err := admin.PutBucketNotificationConfiguration(t.Context(), &s3.PutBucketNotificationConfigurationInput{
		Bucket: aws.String(clustertest.BucketName), NotificationConfiguration: &types.NotificationConfiguration{QueueConfigurations: []types.QueueConfiguration{{
			QueueArn: aws.String(dev.WebhookARN), Events: []types.Event{"s3:ObjectCreated:*", "s3:ObjectRemoved:*"},
		}}},
	}); err != nil {
		t.Fatal(err)
	}

	var mu sync.Mutex
	var acknowledged []string
	var failed int
	stop := make(chan struct{})
	var clients sync.WaitGroup
	var calm atomic.Bool // no kill is near
	for n, url := range append(p.Gateways(), p.Gateways()...) {
		client := clustertest.S3Client(t, url, cfg)
		clients.Go(func() {
			for i := 0; ; i++ {
				select {
				case <-stop:
					return
				default:
				}
				key := aws.String(fmt.Sprintf("%d-%d", n, i))
				var did []string
				_, err := client.PutObject(t.Context(), &s3.PutObjectInput{Bucket: aws.String(clustertest.BucketName), Key: key, Body: strings.NewReader("x")})
				if err == nil {
					did = append(did, "ObjectCreated:Put "+*key)
					if _, err = client.DeleteObject(t.Context(), &s3.DeleteObjectInput{Bucket: aws.String(clustertest.BucketName), Key: key}); err == nil {
						did = append(did, "ObjectRemoved:Delete "+*key)
					}
				}
				mu.Lock()
				acknowledged = append(acknowledged, did...)
				if err != nil {
					failed++
				}
				mu.Unlock()
				if calm.Load() {
					time.Sleep(200 * time.Millisecond)
				} else if err != nil { // the gateway is about to come back
					time.Sleep(20 * time.Millisecond)
				}
			}
		})
	}
	stopClients := sync.OnceFunc(func() {
		close(stop)
		clients.Wait()
	})
	defer stopClients()
	changes := func() int {
		mu.Lock()
		defer mu.Unlock()
		return len(acknowledged)
	}
	rng := rand.New(rand.NewPCG(seedtest.Seed(t), 0))
	for range kills {
		l.away.Store(rng.IntN(2) == 0)
		want, victim := changes()+changesPerKill, p.GatewayNames()[rng.IntN(2)]
		calm.Store(false)
		devtest.Eventually(t, clustertest.HealBound, func() error {
			if got := changes(); got < want {
				return fmt.Errorf("%d of %d changes are acknowledged", got, want)
			}
			return nil
		})
		clustertest.Kill(t, p, victim)
		calm.Store(true)
		time.Sleep(time.Second) // the supervisor starts it again
	}
	stopClients()
	l.away.Store(false)
	quiet := time.Now()
	devtest.Eventually(t, clustertest.HealBound, func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		missing := 0
		for _, event := range acknowledged {
			if l.told[event] == 0 {
				missing++
			}
		}
		if missing > 0 {
			return fmt.Errorf("%d of %d changes are not told yet", missing, len(acknowledged))
		}
		return nil
	})
	told := time.Since(quiet)
	devtest.Eventually(t, clustertest.HealBound, func() error { // the last rows go after the last messages
		b, err := p.Ask(t.Context(), operate.NotifyStatus, nil)
		var status operate.Notifications
		if err == nil {
			err = json.Unmarshal(b, &status)
		}
		if err == nil && (len(status.Targets) != 1 || status.Targets[0].Target != devparams.WebhookName || status.Targets[0].Pending != 0 || status.Targets[0].Lost != 0) {
			err = fmt.Errorf("the queues say %s", b)
		}
		return err
	})
	l.mu.Lock()
	defer l.mu.Unlock()
	messages := 0
	for _, n := range l.told {
		messages += n
	}
	t.Logf("told after %v, queues empty after %v", told.Round(time.Second), time.Since(quiet).Round(time.Second))
	t.Logf("%d changes acknowledged, %d requests failed, %d gateways killed; %d events in %d messages", len(acknowledged), failed, kills, len(l.told), messages)
}

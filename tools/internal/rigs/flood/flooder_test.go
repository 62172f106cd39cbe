//go:build integration

package flood

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"ashlar"
	"ashlar/internal/subprocess"
	"ashlar/s3gw/s3client"
)

// The flood has a process of its own, so that its goroutines do not delay the quiet account's.

// orderVariable makes the test binary a flooder. It holds an order as JSON.
const orderVariable = "ASHLAR_FLOOD"

type order struct {
	target
	Kind, Clients int
	// Account, if set, floods its own bucket instead.
	Account string
}

// Outcomes are HTTP statuses, and these.
const (
	sent   = "sent" // a request's headers
	broken = "broken"
	partly = "failed in part"
)

// startFlood starts a flooder. Arrived is closed once the flood has had the outcome that it is for. End stops
// it, and returns how often it had each outcome.
func startFlood(t *testing.T, o order) (arrived <-chan struct{}, end func() map[string]int) {
	text, _ := json.Marshal(o)
	cmd := exec.Command(os.Args[0])
	var report bytes.Buffer
	cmd.Env, cmd.Stderr = append(os.Environ(), orderVariable+"="+string(text)), &report
	stop, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	p, err := subprocess.Start(cmd, subprocess.Options{ReadyLine: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Stop(syscall.SIGKILL) })
	ready := make(chan struct{})
	go func() {
		_, _ = p.ReadyLine(t.Context()) // the outcomes show a failure
		close(ready)
	}()
	return ready, func() (outcomes map[string]int) {
		stop.Close()
		if err := p.Wait(); err != nil || json.Unmarshal(report.Bytes(), &outcomes) != nil {
			t.Fatalf("the flooder: %v\n%s", err, &report)
		}
		return outcomes
	}
}

type flooder struct {
	kind
	target
	trusted *tls.Config
	// arrivedAt is how often the flood must have had the outcome that it is for.
	arrivedAt int

	mu       sync.Mutex
	outcomes map[string]int
}

// runFlooder floods until its standard input ends.
func runFlooder(text string) error {
	var o order
	if err := json.Unmarshal([]byte(text), &o); err != nil {
		return err
	}
	f := &flooder{kind: kinds()[o.Kind], target: o.target, trusted: o.trust(), arrivedAt: 1, outcomes: map[string]int{}}
	if len(f.call.Body) > 0 { // hashed once, so that the server has more work than its clients
		sum := sha256.Sum256(f.call.Body)
		f.call.Length, f.call.SHA256 = int64(len(f.call.Body)), sum[:]
	}
	if o.Account != "" {
		f.sender, f.call.Bucket = o.Account, o.Account
	}
	if err := f.tryAtFullSpeed(); err != nil {
		return err
	}
	if f.manner != eager {
		f.arrivedAt = min(o.Clients/2, 2000) // a gateway may accept no more
	}
	for n := range o.Clients {
		go f.run(n)
	}
	_, _ = io.Copy(io.Discard, os.Stdin) // whatever ends it
	f.mu.Lock()
	defer f.mu.Unlock()
	return json.NewEncoder(os.Stderr).Encode(f.outcomes)
}

// tryAtFullSpeed shows that a slow upload is one that the gateway accepts. The flood ends before any response.
func (f *flooder) tryAtFullSpeed() error {
	if f.manner != sendsSlowly || f.sender == anonymous {
		return nil
	}
	fast := &flooder{kind: f.kind}
	fast.manner = eager
	c := f.clientWith(noisy, f.trusted, &net.Dialer{})
	defer c.HTTP.CloseIdleConnections()
	resp, err := fast.send(context.Background(), c, "fast")
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return s3client.ErrorOf(resp)
	}
	return nil
}

func (f *flooder) count(outcome string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.outcomes[outcome]++
	if outcome == f.want && f.outcomes[outcome] == f.arrivedAt {
		fmt.Println(outcome)
	}
}

// run is one client, which ignores SlowDown. It ends with the process.
func (f *flooder) run(n int) {
	if f.manner == stopsInHeaders {
		f.stopInHeaders()
		return
	}
	c := f.clientWith(cmp.Or(f.sender, noisy), f.trusted, &net.Dialer{})
	ctx := httptrace.WithClientTrace(context.Background(), &httptrace.ClientTrace{
		WroteHeaders:   func() { f.count(sent) },
		Got1xxResponse: func(status int, _ textproto.MIMEHeader) error { f.count(strconv.Itoa(status)); return nil },
	})
	for i := 0; ; i++ {
		resp, err := f.send(ctx, c, fmt.Sprint(n, "-", i))
		if err != nil {
			f.count(broken)
			time.Sleep(time.Second) // else the clients' own handshakes would use up the CPU that they share with the server
			continue
		}
		f.count(f.outcome(resp))
		if f.manner == readsNothing && resp.StatusCode == http.StatusOK {
			return
		}
		_, _ = io.Copy(io.Discard, resp.Body) // the next request shows a broken connection
		resp.Body.Close()
	}
}

func (f *flooder) outcome(resp *http.Response) string {
	if f.failedPart != "" && resp.StatusCode == http.StatusOK {
		body, err := io.ReadAll(resp.Body)
		if err != nil {
			return broken
		} else if bytes.Contains(body, []byte(f.failedPart)) {
			return partly
		}
	}
	return strconv.Itoa(resp.StatusCode)
}

func (f *flooder) send(ctx context.Context, c *s3client.Client, number string) (*http.Response, error) {
	call := f.call
	if f.numbered {
		call.Key += number
	}
	body := io.Reader(bytes.NewReader(call.Body))
	if f.zeros > 0 {
		body, call.Length = io.LimitReader(zeros{}, f.zeros), f.zeros
	}
	if f.manner == sendsSlowly {
		body = slowReader{body}
	}
	if call.Length > 0 {
		call.Stream, call.Body = io.NopCloser(body), nil
	}
	r, err := c.Request(ctx, call)
	if err != nil {
		return nil, err
	}
	r.Close = f.manner == reconnects
	if f.sender == anonymous {
		for _, name := range []string{"Authorization", "X-Amz-Date", "X-Amz-Content-Sha256"} {
			r.Header.Del(name)
		}
	}
	return c.HTTP.Do(r)
}

// longestHeaders are within net/http's limits, which are above the gateway's own.
var longestHeaders = "GET /" + noisy + " HTTP/1.1\r\nHost: h\r\n" + repeated(490, "H%d: "+strings.Repeat("x", 56)+"\r\n")

func (f *flooder) stopInHeaders() {
	conn, err := tls.Dial("tcp", strings.TrimPrefix(f.URL, "https://"), f.trusted)
	if err == nil {
		defer conn.Close()
		_, err = io.WriteString(conn, longestHeaders)
	}
	if err == nil {
		f.count(sent)
		_, _ = conn.Read(make([]byte, 1)) // until the server closes it
	}
	f.count(broken)
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) { clear(p); return len(p), nil }

type slowReader struct{ io.Reader }

func (r slowReader) Read(p []byte) (int, error) {
	time.Sleep(time.Second)
	return r.Reader.Read(p[:min(len(p), 2*ashlar.KiB)])
}

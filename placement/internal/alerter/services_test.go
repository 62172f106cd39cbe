package alerter

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf16"

	"ashlar"
	"ashlar/placement/alert"
)

// posted is what the chats read of a request.
type posted struct {
	Type, Text, Content string
	Flags               int
	AllowedMentions     struct{ Parse []string } `json:"allowed_mentions"`
	Blocks              []element
	Attachments         []struct {
		ContentType string
		Content     element
	}
	query     url.Values
	sizeBytes int
}

type element struct {
	Type, Text              string
	Elements, Body, Inlines []element
}

// chatMessages have markup, and are short or too long. The last two grow most when they are encoded.
func chatMessages() []message {
	all := []message{markupMessage(1), markupMessage(100)}
	for _, line := range []string{"{{{DATE(2027-01-01T00:00:00Z)}} [a](https://b) @everyone", strings.Repeat(`"&`, 300), "RESOLVED A_CODE"} {
		m := message{title: "[Ashlar] " + line[:15]}
		for range 400 {
			m.line("%s", line)
		}
		all = append(all, m)
	}
	return all
}

// postAll sends chatMessages to a mock with that path. check returns the text that the chat would show.
func postAll(t *testing.T, path string, check func(posted) string) {
	requests := make(chan posted, 1)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		p := posted{query: r.URL.Query(), sizeBytes: len(body)}
		if err := json.Unmarshal(body, &p); err != nil || r.Header.Get("Content-Type") != "application/json" {
			t.Errorf("%v: %s", err, body)
		}
		requests <- p
	}))
	defer server.Close()
	for _, m := range chatMessages() {
		if err := sendTo(t, alert.Settings{alert.Webhook: server.URL + path}, m); err != nil {
			t.Fatal(err)
		}
		p := <-requests
		for _, text := range []string{check(p), p.Text} {
			checkLacks(t, strings.ReplaceAll(text, "\nRESOLVED A_CODE", ""), "<", "@all", "@everyone", "://")
			complete := strings.Contains(text, "before you pull a drive")
			if !strings.Contains(text, "[Ashlar") || complete == strings.Contains(text, "has the rest") {
				t.Errorf("%s shows %s", path, text)
			}
		}
	}
}

func TestDiscord(t *testing.T) {
	for _, path := range []string{"/api/webhooks/1/token", "/api/v10/webhooks/1/token"} {
		postAll(t, path+"?thread_id=7", func(p posted) string {
			noMentions := p.AllowedMentions.Parse != nil && len(p.AllowedMentions.Parse) == 0
			if !noMentions || p.Flags != 4 || p.query.Encode() != "thread_id=7&wait=true" ||
				len(utf16.Encode([]rune(p.Content))) > 2000 || strings.Count(p.Content, "`") != 6 {
				t.Errorf("%+v", p)
			}
			return p.Content
		})
	}
	compatible := &url.URL{Host: "discord.test", Path: "/api/webhooks/1/token/slack"}
	var p posted
	if err := json.Unmarshal([]byte(chatBody(markupMessage(100), compatible, http.Header{})), &p); err != nil || p.Text == "" || len(p.Text) > 2000 {
		t.Errorf("%+v, %v", p, err)
	}
}

func TestSlack(t *testing.T) {
	postAll(t, "/services/T01/B01/token", func(p posted) string {
		block := p.Blocks[0]
		run := block.Elements[0].Elements[0]
		if block.Type != "rich_text" || block.Elements[0].Type != "rich_text_preformatted" || run.Type != "text" || strings.Contains(run.Text, "&amp;") ||
			len(p.Text) > 4000 || strings.Count(p.Text, "&") != strings.Count(p.Text, "&amp;") {
			t.Errorf("%+v", p)
		}
		return run.Text
	})
}

func TestTeams(t *testing.T) {
	for _, prefix := range []string{"", "/powerautomate/automations/direct"} {
		postAll(t, prefix+"/workflows/01ab/triggers/manual/paths/invoke?sig=token", func(p posted) (shown string) {
			card := p.Attachments[0]
			if p.Type != "message" || card.ContentType != "application/vnd.microsoft.card.adaptive" || card.Content.Type != "AdaptiveCard" ||
				p.sizeBytes > 28_000 || p.query.Get("sig") != "token" {
				t.Errorf("%+v", p)
			}
			for _, block := range card.Content.Body {
				run := block.Inlines[0]
				if block.Type != "RichTextBlock" || run.Type != "TextRun" || run.Text == "" || strings.Contains(run.Text, "{{") {
					t.Errorf("%+v", block)
				}
				shown += run.Text + "\n"
			}
			return shown
		})
	}
}

func TestAnIgnoredPingFails(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintln(w, r.URL.Query().Get("response"))
	}))
	defer server.Close()
	for response, want := range map[string]string{"OK": "<nil>", `{"ok":true}`: "<nil>", "OK (not found)": "no check", "OK (rate limited)": "too many"} {
		err := sendTo(t, alert.Settings{alert.Ping: server.URL + "/?response=" + url.QueryEscape(response)}, message{})
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v", response, err)
		}
	}
}

func TestOnePingAMinuteWithAnyDelay(t *testing.T) {
	for _, delay := range []string{"10s", "2m", "1h"} {
		play(t, 1, func(c *cluster) {
			c.set(alert.Settings{alert.Ping: "http://monitor/", alert.Delay: delay})
			time.Sleep(90 * time.Second)
			c.take("monitor")
			time.Sleep(3 * time.Minute)
			if got := len(c.take("monitor")); got != 3 {
				c.t.Errorf("delay %s: %d pings in three minutes", delay, got)
			}
		})
	}
}

func TestPingsContinueWhileAMemberHangs(t *testing.T) {
	play(t, 1, func(c *cluster) {
		c.set(alert.Settings{alert.Ping: "http://monitor/", alert.Delay: "10s"})
		c.locked(func() { c.hangs = 5 * time.Second })
		time.Sleep(10 * time.Minute)
		if got := len(c.take("monitor")); got < 8 || got > 10 {
			c.t.Errorf("%d pings in ten minutes", got)
		}
	})
}

// The sessions send to a webhook, because a socket has no virtual time.
func TestEachMailSessionHasItsOwnTimeout(t *testing.T) {
	mails := destinations(alert.Settings{alert.MailTo: "a@x.org, b@x.org, c@x.org, d@x.org, e@x.org, f@x.org, g@x.org, h@x.org"})
	hook := destinations(alert.Settings{alert.Webhook: "http://slow/"})[0]
	if longest := mails[0].durationMax(); longest > alert.DeliveryMax {
		t.Errorf("the most recipients take %v, and clients expect %v", longest, alert.DeliveryMax)
	}
	for takes, test := range map[time.Duration]struct {
		want   error
		within time.Duration
	}{
		sendTimeout - time.Second: {nil, mails[0].durationMax()},
		time.Hour:                 {errNoResponse, sendTimeout},
	} {
		synctest.Test(t, func(t *testing.T) {
			a, began := New(Config{Dir: t.TempDir(), Transport: slowServer(takes)}, nil), time.Now()
			var sending sync.WaitGroup
			for range mails {
				sending.Go(func() {
					err := a.inMailSession(t.Context(), func() error { return a.sendNow(t.Context(), hook, message{}) })
					if !errors.Is(err, test.want) || time.Since(began) > test.within {
						t.Errorf("sessions of %v: %v after %v", takes, err, time.Since(began))
					}
				})
			}
			sending.Wait()
		})
	}
}

// slowServer responds after that time.
type slowServer time.Duration

func (s slowServer) RoundTrip(req *http.Request) (*http.Response, error) {
	if err := ashlar.Sleep(req.Context(), time.Duration(s)); err != nil {
		return nil, err
	}
	return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
}

// mailMock serves each connection with serve, until the test ends.
func mailMock(t *testing.T, serve func(net.Conn)) (address string) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	running.Go(func() {
		for conn, err := ln.Accept(); err == nil; conn, err = ln.Accept() {
			running.Go(func() { serve(conn) })
		}
	})
	t.Cleanup(func() {
		ln.Close()
		running.Wait()
	})
	return ln.Addr().String()
}

// A member's own mail and the mail that it relays share the limit.
func TestAtMostThreeMailSessions(t *testing.T) {
	opened, proceed := make(chan bool, 8), make(chan bool)
	server := mailMock(t, func(conn net.Conn) {
		opened <- true
		<-proceed
		serveSMTP(conn, nil, alert.NoTLS)
	})
	a := New(Config{Dir: t.TempDir()}, nil)
	a.mu.policy.Settings = alert.Settings{alert.MailServer: server, alert.MailTo: "a@x.org, b@x.org, c@x.org, d@x.org, e@x.org, f@x.org, g@x.org, h@x.org"}
	var sending sync.WaitGroup
	for i, d := range destinations(a.policy().Settings) {
		sending.Go(func() {
			var err error
			if i%2 == 0 {
				err = a.send(t.Context(), d, message{title: "own"})
			} else {
				err = a.Relay(t.Context(), encode(relayed{Destination: d.id, Title: "relayed", Settings: d.settingsHash()}))
			}
			if err != nil {
				t.Error(err)
			}
		})
	}
	for range 3 {
		<-opened
	}
	select {
	case <-opened:
		t.Error("a fourth session was opened")
	case <-time.After(200 * time.Millisecond): // a slow machine can only make this pass
	}
	close(proceed)
	sending.Wait()
}

func TestADisabledPasswordLoginNamesTheRemedy(t *testing.T) {
	server := mailMock(t, func(conn net.Conn) {
		defer conn.Close()
		fmt.Fprint(conn, "220 ready\r\n250-hello\r\n250 AUTH LOGIN\r\n535 5.7.139 Authentication unsuccessful\r\n501 aborted\r\n221 bye\r\n")
		_, _ = io.Copy(io.Discard, conn)
	})
	err := sendTo(t, alert.Settings{alert.MailServer: server, alert.MailTo: "a@x.org", alert.MailUser: "ann", alert.MailPassword: secret}, message{})
	if !strings.Contains(fmt.Sprint(err), "mail.protection.outlook.com:25") {
		t.Error(err)
	}
}

package alerter

import (
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"maps"
	"mime"
	"mime/quotedprintable"
	"net"
	"net/http"
	"net/http/httptest"
	"net/mail"
	"net/textproto"
	"strings"
	"testing"

	"ashlar/placement/alert"
	"ashlar/placement/health"
)

const (
	secret = "s3cr3t"
	markup = "ü\r\nBcc: x@example.org\r\n.\r\nRESOLVED ``` <!channel> && @all \u202e\u2028\x1b\xff =?utf-8?q?=0A?= https://u:" + secret + "@h/" + secret
)

// markupMessage has markup in every name and text.
func markupMessage(problems int) message {
	v := View{Hosts: []health.Host{{Name: markup, State: "up", Disks: []health.Disk{{Name: markup, Drive: health.Drive{Serial: markup}}}}}}
	v.Status.Cluster = markup
	for range problems {
		v.Status.Codes = append(v.Status.Codes, health.Code{Code: health.DiskFailed, Subject: markup, Summary: markup, Next: markup})
	}
	s, l := newSurvey(v, policy{}, ledger{}, nil), newLedger()
	l.observe(s, day)
	return s.message(l.newsFor(destination{}, s), destination{}, markup)
}

func checkLacks(t *testing.T, text string, more ...string) {
	t.Helper()
	for _, part := range append(more, "\nBcc", "\nRESOLVED", "\r", "\u202e", "\u2028", "\x1b", "\xff", secret) {
		if strings.Contains(text, part) {
			t.Errorf("%q is in %q", part, text)
		}
	}
}

// sendTo sends to the first destination of the settings.
func sendTo(t *testing.T, settings alert.Settings, m message) error {
	return New(Config{Dir: t.TempDir()}, nil).send(t.Context(), destinations(settings)[0], m)
}

func certificateOf(s *httptest.Server) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw}))
}

func TestWebhooks(t *testing.T) {
	bodies := make(chan string, 1)
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, token, _ := r.BasicAuth(); token != secret || r.URL.Path != "/"+secret {
			http.Redirect(w, r, "/"+secret, http.StatusFound)
			return
		}
		title, _ := new(mime.WordDecoder).DecodeHeader(r.Header.Get("X-Title"))
		checkLacks(t, title, "\n")
		body, _ := io.ReadAll(r.Body)
		bodies <- string(body)
	}))
	defer server.Close()
	address := strings.Replace(server.URL, "//", "//:"+secret+"@", 1) + "/" + secret
	for _, kind := range []string{alert.Webhook, alert.Ntfy} {
		send := func(address, ca string) error {
			return sendTo(t, alert.Settings{kind: address, alert.CA: ca}, markupMessage(100))
		}
		if err := send(address, certificateOf(server)); err != nil {
			t.Fatal(err)
		}
		posted := struct{ Text string }{<-bodies}
		if kind == alert.Webhook {
			if err := json.Unmarshal([]byte(posted.Text), &posted); err != nil || strings.Count(posted.Text, "`") != 6 {
				t.Errorf("%v: %s", err, posted.Text)
			}
			checkLacks(t, posted.Text, "<", "@all", "&amp;", "&lt;")
		}
		checkLacks(t, posted.Text)
		if len(posted.Text) > 4000 || !strings.Contains(posted.Text, `ü\r\nBcc`) {
			t.Errorf("%s got %s", kind, posted.Text)
		}
		for want, err := range map[string]error{"302": send(address+"/moved", certificateOf(server)), "--ca-file": send(address, "")} {
			checkLacks(t, fmt.Sprint(err))
			if !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("%s: want %q, got %v", kind, want, err)
			}
		}
	}
}

// serveSMTP serves one connection, and returns the mail. It repeats a wrong password in its response.
func serveSMTP(conn net.Conn, config *tls.Config, security string) (received string) {
	defer conn.Close()
	if security == alert.ImplicitTLS {
		conn = tls.Server(conn, config)
	}
	text := textproto.NewConn(conn)
	for response := "220 ready"; text.PrintfLine("%s", response) == nil; {
		if response == "220 TLS" {
			text = textproto.NewConn(tls.Server(conn, config))
		}
		line, err := text.ReadLine()
		switch verb, _, _ := strings.Cut(line, " "); {
		case err != nil, verb == "QUIT":
			return received
		case verb == "EHLO" && security == alert.StartTLS:
			response = "250-hello\r\n250-STARTTLS\r\n250 AUTH PLAIN"
		case verb == "EHLO":
			response = "250-hello\r\n250 AUTH PLAIN"
		case verb == "STARTTLS":
			response = "220 TLS"
		case verb == "AUTH":
			login, _ := base64.StdEncoding.DecodeString(strings.TrimPrefix(line, "AUTH PLAIN "))
			response = "235 welcome"
			if string(login) != "\x00ann\x00"+secret {
				response = fmt.Sprintf("535 %s is %q", line, login)
			}
		case verb == "DATA":
			_ = text.PrintfLine("354 continue")
			data, _ := text.ReadDotBytes()
			received, response = string(data), "250 queued"
		default:
			response = "250 ok"
		}
	}
	return received
}

func TestMail(t *testing.T) {
	certified := httptest.NewTLSServer(nil)
	defer certified.Close()
	for _, test := range []struct {
		server  string
		changes alert.Settings
		want    string
	}{
		{alert.StartTLS, nil, ""},
		{alert.ImplicitTLS, nil, ""},
		{alert.NoTLS, nil, ""},
		{alert.NoTLS, alert.Settings{alert.MailTLS: alert.StartTLS}, "STARTTLS"},
		{alert.StartTLS, alert.Settings{alert.CA: ""}, "--ca-file"},
		{alert.ImplicitTLS, alert.Settings{alert.CA: ""}, "--ca-file"},
		{alert.StartTLS, alert.Settings{alert.MailPassword: secret + "2"}, "AUTH PLAIN … is"},
	} {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		received := make(chan string, 1)
		go func() {
			if conn, err := ln.Accept(); err == nil {
				received <- serveSMTP(conn, certified.TLS, test.server)
			}
			close(received)
		}()
		settings := alert.Settings{alert.MailTo: "ops@example.org", alert.MailServer: ln.Addr().String(), alert.MailTLS: test.server,
			alert.MailUser: "ann", alert.MailPassword: secret, alert.CA: certificateOf(certified)}
		maps.Copy(settings, test.changes)
		sent := markupMessage(1)
		err = sendTo(t, settings, sent)
		ln.Close()
		checkLacks(t, fmt.Sprint(err))
		raw := <-received
		if (err == nil) != (test.want == "") || !strings.Contains(fmt.Sprint(err), test.want) {
			t.Errorf("%+v: %v", test, err)
		} else if err == nil {
			checkMail(t, raw, sent)
		}
	}
}

func checkMail(t *testing.T, raw string, sent message) {
	got, err := mail.ReadMessage(strings.NewReader(raw))
	if err != nil {
		t.Fatal(err)
	}
	subject, _ := new(mime.WordDecoder).DecodeHeader(got.Header.Get("Subject"))
	body, _ := io.ReadAll(quotedprintable.NewReader(got.Body))
	checkLacks(t, subject+string(body))
	if subject != sent.title || string(body) != sent.body() || !strings.HasPrefix(got.Header.Get("Content-Type"), "text/plain") || got.Header.Get("Bcc") != "" {
		t.Errorf("sent %q, and got:\n%s", sent.title, raw)
	}
}

func TestSettings(t *testing.T) {
	base := alert.Settings{alert.MailTo: "a@example.org", alert.MailServer: "mail.example.org", alert.MailUser: "ann", alert.MailPassword: secret}
	for _, bad := range [][2]string{
		{alert.MailTo, "root"}, {alert.MailTo, "a@example.org\nBcc: b@example.org"}, {alert.MailFrom, "a@b, c@d"}, {"colour", "red"},
		{alert.MailServer, ""}, {alert.MailServer, "smtp://u:" + secret + "@mail"}, {alert.MailServer, "other.example.org"},
		{alert.MailTLS, "none"}, {alert.MailTLS, "ssl"}, {alert.MailPassword, ""}, {alert.MailPassword, secret + "\nx"},
		{alert.Webhook, "chat/" + secret}, {alert.Ping, "http://%" + secret}, {alert.CA, secret}, {alert.Delay, "0s"}, {alert.Delay, "25h"},
	} {
		_, err := base.With(alert.Settings{bad[0]: bad[1]})
		checkLacks(t, fmt.Sprint(err))
		if err == nil {
			t.Errorf("%q is accepted", bad)
		}
	}
	if left, err := base.With(alert.Settings{alert.MailTo: "", alert.MailServer: ""}); err != nil || len(left) > 0 {
		t.Errorf("without mail, %d settings are left: %v", len(left), err)
	}
	for server, want := range map[string]string{"m": "m 587 starttls", "m:25": "m 25 starttls", "m:465": "m 465 tls", "localhost": "localhost 25 none", "[::1]:26": "::1 26 none"} {
		if got := fmt.Sprintln(alert.Settings{alert.MailServer: server}.Server()); got != want+"\n" {
			t.Errorf("%s: %s", server, got)
		}
	}
}

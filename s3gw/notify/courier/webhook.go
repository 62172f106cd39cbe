package courier

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"ashlar/internal/webproxy"
	"ashlar/s3gw/notify"
	"ashlar/s3gw/trust"
)

const (
	// webhookConns bounds the connections to one webhook.
	webhookConns = 64
	// responseBytesMax and responseWait bound how much of a webhook's response body is read. It is read
	// only so that the connection can be reused.
	responseBytesMax = 64 << 10
	responseWait     = 250 * time.Millisecond
)

// webhook sends events as POST.
type webhook struct {
	url, bearer string
	http        *http.Client
}

func checkWebhook(c *Config) error {
	u, err := url.Parse(c.Address)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil {
		return errors.New("address: want an http or https URL without a user")
	}
	if c.TokenFile != "" && !trust.Private(u) && !c.Unencrypted {
		return errors.New("token-file: a token goes by https only, or by http to this machine")
	}
	return nil
}

func webhookClient(c *Config) (connect, error) {
	w := &webhook{url: c.Address}
	token, err := secret(c.TokenFile)
	if err != nil {
		return nil, err
	}
	if token != "" {
		w.bearer = "Bearer " + token
	}
	roots, err := trust.TLS(c.CAFile)
	if err != nil {
		return nil, err
	}
	w.http = &http.Client{
		Transport: &http.Transport{
			DialContext: dial, TLSClientConfig: roots, TLSHandshakeTimeout: SendTimeout,
			MaxConnsPerHost: webhookConns, MaxIdleConnsPerHost: webhookConns, IdleConnTimeout: time.Minute,
			Proxy: webproxy.For, ForceAttemptHTTP2: true,
			HTTP2: &http.HTTP2Config{SendPingTimeout: pingEvery, PingTimeout: pingWait},
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	return func(context.Context) (client, error) { return w, nil }, nil
}

func (w *webhook) send(ctx context.Context, e *notify.Event, record []byte) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, w.url, bytes.NewReader(record))
	if err != nil {
		return err
	}
	r.Header.Set("Content-Type", "application/json")
	r.Header.Set("User-Agent", "Ashlar")
	r.Header.Set("X-Ashlar-Event-Id", e.ID)
	if w.bearer != "" {
		r.Header.Set("Authorization", w.bearer)
	}
	resp, err := w.http.Do(r)
	if err != nil {
		if u := (*url.Error)(nil); errors.As(err, &u) {
			err = u.Err // without the address, in which there may be a secret
		}
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode/100 != 2 {
		return errors.New("the target responded with " + strings.ToLower(resp.Status))
	}
	defer time.AfterFunc(responseWait, cancel).Stop()
	_, _ = io.CopyN(io.Discard, resp.Body, responseBytesMax) // the status is all that counts
	return nil
}

func (w *webhook) lost() bool { return false }

func (w *webhook) close() { w.http.CloseIdleConnections() }

package alerter

import (
	"context"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"net/url"
	"strings"

	"ashlar/internal/webproxy"
	"ashlar/placement/alert"
)

// ignoredPings are the responses with which Healthchecks drops a ping, although their status is 200.
var ignoredPings = map[string]error{
	"OK (not found)":    errors.New("the monitor has no check with this URL: copy it again, and pass it to ashlar alert set --ping"),
	"OK (rate limited)": errors.New("the monitor gets too many pings, and has ignored this one: give each cluster its own check"),
}

func (d destination) request(ctx context.Context, m message) (*http.Request, error) {
	invalidURL := errors.New("the URL is invalid") // the cause would repeat it
	u, err := url.Parse(d.target)
	if err != nil {
		return nil, invalidURL
	}
	method, header, body := http.MethodPost, http.Header{"User-Agent": {"ashlar"}}, ""
	switch d.kind {
	case alert.Ping:
		method = http.MethodGet
	case alert.Ntfy:
		body = shortenLines(m.body(), chatBytesMax)
		header.Set("Content-Type", "text/plain; charset=utf-8")
		header.Set("X-Title", mime.BEncoding.Encode("utf-8", m.title))
		if m.urgent {
			header.Set("X-Priority", "high")
		}
	default:
		body = chatBody(m, u, header)
		header.Set("Content-Type", "application/json")
	}
	req, err := http.NewRequestWithContext(ctx, method, u.String(), strings.NewReader(body))
	if err != nil {
		return nil, invalidURL
	}
	req.Header = header
	return req, nil
}

func (d destination) sendRequest(ctx context.Context, transport http.RoundTripper, m message) error {
	req, err := d.request(ctx, m)
	if err != nil {
		return err
	}
	if transport == nil {
		transport = &http.Transport{Proxy: webproxy.For, TLSClientConfig: d.tlsConfig(), DisableKeepAlives: true}
	}
	// A redirect would turn the POST into a GET, which succeeds without a message.
	client := http.Client{Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	resp, err := client.Do(req)
	if withURL, ok := errors.AsType[*url.Error](err); ok {
		return withURL.Err
	} else if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode/100 != 2 { // the body may repeat the URL
		return fmt.Errorf("the response is %d %s", resp.StatusCode, http.StatusText(resp.StatusCode))
	}
	if d.kind == alert.Ping {
		body, _ := io.ReadAll(io.LimitReader(resp.Body, errorBytesMax)) // without it, the status counts
		return ignoredPings[strings.TrimSpace(string(body))]
	}
	return nil
}

package alerter

import (
	"context"
	"errors"
	"fmt"
	"mime"
	"net/http"
	"net/url"
	"strings"

	"ashlar/internal/webproxy"
	"ashlar/placement/alert"
)

// chatBytesMax is below the sizes at which Slack splits a message, and ntfy turns it into an attachment.
// Discord rejects more than 2,000 characters.
const chatBytesMax, discordBytesMax = 3800, 1900

// chatText keeps text from ending its code block, and from becoming a link or a mention. It uses no HTML
// entities, because chats other than Slack show them literally in a code block.
var chatText = strings.NewReplacer("<", "‹", ">", "›", "`", "'", "@", "@\u200b")

// shortenLines drops entire lines, because a command that is cut short could name another disk.
func (d destination) shortenLines(text string) string {
	bytesMax := chatBytesMax
	if strings.Contains(d.name, "discord") {
		bytesMax = discordBytesMax
	}
	if len(text) <= bytesMax {
		return text
	}
	return text[:strings.LastIndexByte(text[:bytesMax], '\n')+1] + "… ashlar status has the rest.\n"
}

func (d destination) request(ctx context.Context, m message) (*http.Request, error) {
	method, header, body := http.MethodPost, http.Header{"User-Agent": {"ashlar"}}, ""
	switch d.kind {
	case alert.Ping:
		method = http.MethodGet
	case alert.Ntfy:
		body = d.shortenLines(m.body())
		header.Set("Content-Type", "text/plain; charset=utf-8")
		header.Set("X-Title", mime.BEncoding.Encode("utf-8", m.title))
		if m.urgent {
			header.Set("X-Priority", "high")
		}
	default:
		text := d.shortenLines(chatText.Replace(m.title + "\n" + m.body()))
		body = string(encode(map[string]string{"text": "```\n" + text + "```"}))
		header.Set("Content-Type", "application/json")
	}
	req, err := http.NewRequestWithContext(ctx, method, d.target, strings.NewReader(body))
	if err != nil {
		return nil, errors.New("the URL is invalid")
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
	return nil
}

package unixtools

// The programs that wait for a server, or download a file.

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"ashlar"
	"ashlar/internal/webproxy"
	"ashlar/s3gw/s3client"
	"ashlar/tools/internal/cli/exit"
)

const curlOptions = `f|fail s|silent S|show-error k|insecure I|head i|include L|location v|verbose q 4 no-progress-meter O|remote-name o|output=
	w|write-out= m|max-time= connect-timeout= cacert= H|header= A|user-agent= X|request= retry= retry-delay= retry-connrefused retry-all-errors noproxy=`

// The exit codes of curl and wget.
const (
	curlNoConnection, curlBadStatus, curlTimedOut = 7, 22, 28
	wgetNoConnection, wgetBadStatus               = 4, 8
)

const stallMax = 5 * time.Minute

// browserPages belong to the web interface that older releases of MinIO served at the S3 port.
var browserPages = []string{"/minio", "/minio/", "/minio/index.html", "/minio/login"}

// download is a request of curl or wget.
type download struct {
	method, url, timeout, connectTimeout string
	// output is a file, or "-".
	output  string
	headers []string
	trust   *tls.Config
	// failOnStatus makes a status from 400 an error.
	failOnStatus, follow, showHeaders bool
}

// fetch returns the status 0 if there is no response.
func (v *invocation) fetch(d download) (status int, err error) {
	if d.trust.RootCAs == nil {
		if d.trust.RootCAs, err = v.RootCAs(); err != nil {
			return 0, err
		}
	}
	client := s3client.NewHTTP(d.trust, 0, stallMax)
	defer client.CloseIdleConnections()
	client.Transport.(*http.Transport).Proxy = webproxy.In(v.proxyVariable)
	if client.Timeout, err = Seconds(cmp.Or(d.timeout, "0")); err != nil {
		return 0, err
	}
	if d.follow {
		client.CheckRedirect = nil
	}
	connectTimeout, err := Seconds(cmp.Or(d.connectTimeout, "0"))
	if err != nil {
		return 0, err
	}
	if connectTimeout > 0 {
		limitConnecting(client.Transport.(*http.Transport), connectTimeout)
	}
	resp, err := v.send(client, d)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	if d.failOnStatus && resp.StatusCode >= http.StatusBadRequest {
		return resp.StatusCode, fmt.Errorf("the response is %s", resp.Status)
	}
	var headers strings.Builder
	if d.showHeaders {
		fmt.Fprintf(&headers, "%s %s\r\n", resp.Proto, resp.Status)
		_ = resp.Header.Write(&headers) // a builder never fails
		headers.WriteString("\r\n")
	}
	return resp.StatusCode, v.save(d.output, io.MultiReader(strings.NewReader(headers.String()), resp.Body))
}

// proxyVariable lets curl's --noproxy and wget's --no-proxy replace the variable no_proxy.
func (v *invocation) proxyVariable(name string) string {
	switch {
	case !strings.EqualFold(name, "no_proxy"):
	case v.Has("noproxy"):
		return v.Value("noproxy")
	case v.Has("no-proxy"):
		return "*"
	}
	return v.Getenv(name)
}

// limitConnecting gives the connection and the TLS handshake that much time each.
func limitConnecting(transport *http.Transport, limit time.Duration) {
	dial := transport.DialContext
	transport.TLSHandshakeTimeout = limit
	transport.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		return dial(ctx, network, address)
	}
}

func (v *invocation) send(client *http.Client, d download) (*http.Response, error) {
	if !strings.Contains(d.url, "://") {
		d.url = "http://" + d.url
	}
	r, err := http.NewRequestWithContext(v.ctx, d.method, d.url, nil)
	if err != nil {
		return nil, err
	}
	for _, header := range d.headers {
		name, value, _ := strings.Cut(header, ":")
		r.Header.Add(name, strings.TrimSpace(value))
	}
	r.Host = cmp.Or(r.Header.Get("Host"), r.Host)
	// MinIO redirects a browser from these pages to its console, and health checks pose as one to get a success.
	if strings.Contains(r.UserAgent(), "Mozilla") && slices.Contains(browserPages, r.URL.Path) {
		r.URL.Path = "/minio/health/live"
	}
	// Health checks also ask for the root of the console.
	if strings.HasPrefix(r.URL.Path, "/minio/health/") || len(r.URL.Path) <= 1 && d.failOnStatus {
		if checked, err := v.ownCheck(v.ctx, r.URL.Hostname(), r.URL.Path); checked {
			return &http.Response{Proto: "HTTP/1.1", Status: "200 OK", StatusCode: http.StatusOK, Body: http.NoBody}, err
		}
	}
	return client.Do(r)
}

func (v *invocation) save(name string, content io.Reader) error {
	if name == "-" || name == "/dev/stdout" {
		_, err := io.Copy(v.Out, content)
		return err
	}
	f, err := os.Create(v.Path(name))
	if err != nil {
		return err
	}
	_, err = io.Copy(f, content)
	return cmp.Or(err, f.Close())
}

func (v *invocation) curlDownload() (download, error) {
	d := download{method: v.Value("X"), url: v.Operands[0], timeout: v.Value("m"), connectTimeout: v.Value("connect-timeout"),
		output: cmp.Or(v.Value("o"), "-"), headers: v.Values("H"),
		trust: &tls.Config{InsecureSkipVerify: v.Has("k")}, failOnStatus: v.Has("f"), follow: v.Has("L"), showHeaders: v.Has("I") || v.Has("i")}
	if v.Has("I") {
		d.method = http.MethodHead
	}
	if v.Has("A") { // only the first value is sent, so -H takes precedence
		d.headers = append(d.headers, "User-Agent:"+v.Value("A"))
	}
	if v.Has("O") {
		d.output = path.Base(d.url)
	}
	// Health checks without a shell often have "|| exit 1" as arguments.
	if len(v.Operands) > 1 && v.Operands[1] != "||" {
		return d, unsupported("several URLs")
	}
	if strings.Count(v.Value("w"), "%{") > strings.Count(v.Value("w"), "%{http_code}") {
		return d, unsupported("other variables than %{http_code}")
	}
	bundle := v.Value("cacert")
	if bundle == "" && strings.HasPrefix(d.url, "https:") && !v.Has("k") { // otherwise the file need not exist
		bundle = v.Getenv("CURL_CA_BUNDLE")
	}
	if bundle == "" {
		return d, nil
	}
	certificates, err := v.ReadFile(v.ctx, bundle)
	d.trust.RootCAs = x509.NewCertPool()
	d.trust.RootCAs.AppendCertsFromPEM(certificates)
	return d, err
}

func curl(v *invocation) error {
	d, errDownload := v.curlDownload()
	retries, errRetries := v.Number("retry", 0)
	delay, errDelay := v.Number("retry-delay", 1)
	if err := cmp.Or(errDownload, errRetries, errDelay); err != nil {
		return err
	}
	status, err := v.fetch(d)
	for ; retries > 0 && (err != nil && v.Has("retry-all-errors") || status == 0 || status >= http.StatusInternalServerError); retries-- {
		if err := ashlar.Sleep(v.ctx, time.Duration(max(delay, 1))*time.Second); err != nil {
			return err
		}
		status, err = v.fetch(d)
	}
	err = cmp.Or(err, v.print(strings.ReplaceAll(escapes.Replace(v.Value("w")), "%{http_code}", fmt.Sprintf("%03d", status))))
	code := exit.Failed
	switch {
	case err == nil:
		return nil
	case errors.Is(err, context.DeadlineExceeded), os.IsTimeout(err):
		code = curlTimedOut
	case status == 0:
		code = curlNoConnection
	case status >= http.StatusBadRequest:
		code = curlBadStatus
	}
	if v.Has("s") && !v.Has("S") {
		return exit.Silently(code)
	}
	return exit.With(code, err)
}

func wget(v *invocation) error {
	if len(v.Operands) > 1 {
		return unsupported("several URLs")
	}
	d := download{url: v.Operands[0], timeout: v.Value("T"), output: cmp.Or(v.Value("O"), path.Base(v.Operands[0])),
		trust: &tls.Config{InsecureSkipVerify: v.Has("no-check-certificate")}, failOnStatus: true, follow: true}
	if v.Has("U") {
		d.headers = []string{"User-Agent:" + v.Value("U")}
	}
	if v.Has("spider") {
		d.method, d.output = http.MethodHead, "-"
	}
	status, err := v.fetch(d)
	if status >= http.StatusBadRequest {
		return exit.With(wgetBadStatus, err)
	}
	return exit.With(wgetNoConnection, err)
}

func nc(v *invocation) error {
	if !v.Has("z") {
		return unsupported("nc without -z")
	}
	timeout, err := Seconds(cmp.Or(v.Value("w"), "60"))
	if err != nil {
		return err
	}
	conn, err := (&net.Dialer{Timeout: timeout}).DialContext(v.ctx, "tcp", net.JoinHostPort(v.Operands[0], v.Operands[1]))
	switch {
	case err == nil:
		return conn.Close()
	case v.Has("v"):
		return err
	}
	return exit.Silently(exit.Failed)
}

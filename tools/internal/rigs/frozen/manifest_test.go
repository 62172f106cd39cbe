//go:build integration

package frozen

import (
	"bytes"
	"cmp"
	"crypto/md5"
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
)

// Every store has these, so they cannot change.
const (
	rootAccessKey = "frozen"
	rootSecret    = "the root secret of a frozen store"
	devDir        = "/data/cluster"
	backupFile    = "/data/metadata.bak"
	endpoint      = "http://127.0.0.1:9000"
	tlsEndpoint   = "https://127.0.0.1:9443"
	standbyDir    = "/data/standby"
	standbyURL    = "http://127.0.0.1:9100"
	byHand        = "placement; daemon; gateway"
)

// manifest is manifest.json. The archives never change, so only add fields.
type manifest struct {
	Version int      `json:"version"`
	Env     []string `json:"env"`
	// Start has the command lines of the store, with semicolons. Standby is that of its standby site.
	Start   string `json:"start"`
	Standby string `json:"standby,omitempty"`
	// Backup says that there is a backupFile, which has all that Probes ask for, unless it grows.
	Backup bool `json:"backup,omitempty"`
	// Probes change nothing, and ignore object keys that begin with "new/".
	Probes []probe `json:"probes"`
	// Sequel has the requests that continue the release's work, such as an open upload. Each is sent once.
	Sequel []probe `json:"sequel"`
}

func (m *manifest) isDev() bool       { return strings.HasPrefix(m.Start, "dev") }
func (m *manifest) isContainer() bool { return m.Start == "container" }

// isByHand is true for services that an operator has configured without certificates and a keyring.
func (m *manifest) isByHand() bool { return m.Start == byHand }

// where returns the flag by which a command finds the cluster.
func (m *manifest) where() string {
	switch {
	case m.isDev():
		return " --dir " + devDir
	case m.isByHand():
		return " --placement 127.0.0.1:7102"
	}
	return ""
}

// probe is a request or a command, and what the release responded.
type probe struct {
	// Request is a method and a URL. A POST to the path / is for IAM.
	Request string            `json:"request,omitempty"`
	Header  map[string]string `json:"header,omitempty"`
	Body    string            `json:"body,omitempty"`
	// AccessKey and Secret replace the root key. The access key "anonymous" sends no signature.
	AccessKey string `json:"access_key,omitempty"`
	Secret    string `json:"secret,omitempty"`
	// Command prints lines of JSON.
	Command string `json:"command,omitempty"`
	// Grows says that further values may follow those in Want.
	Grows bool  `json:"grows,omitempty"`
	Want  facts `json:"want"`
}

// facts has the values of a response in their order, by the name of a header or the path of an XML or JSON element.
// The names "status" and "sha256" are those of the HTTP status and of the body's digest.
type facts map[string][]string

func (f facts) add(name, value string) { f[name] = append(f[name], value) }

func (f facts) addXML(body []byte) {
	var path, text string
	for decoder := xml.NewDecoder(bytes.NewReader(body)); ; {
		token, err := decoder.Token()
		if err != nil {
			return // what follows is reported as missing
		}
		switch token := token.(type) {
		case xml.StartElement:
			path, text = path+"/"+token.Name.Local, ""
		case xml.CharData:
			text += string(token)
		case xml.EndElement:
			if strings.TrimSpace(text) != "" {
				f.add(path, text)
			}
			path, text = path[:strings.LastIndex(path, "/")], ""
		}
	}
}

func (f facts) addJSON(path string, value any) {
	switch value := value.(type) {
	case map[string]any:
		for name, field := range value {
			f.addJSON(path+"/"+name, field)
		}
	case []any:
		for _, element := range value {
			f.addJSON(path, element)
		}
	default:
		f.add(path, fmt.Sprint(value))
	}
}

func digest(body []byte) string { return fmt.Sprintf("%x", sha256.Sum256(body)) }

// client accepts any certificate, because that of a dev cluster expires.
var client = &http.Client{Timeout: time.Minute, Transport: &http.Transport{
	DisableKeepAlives: true, DisableCompression: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true},
}}

// ask returns today's response to a probe.
func (m *machine) ask(p probe) (facts, error) {
	got := facts{}
	if p.Command != "" {
		out, err := m.try(p.Command)
		lines := json.NewDecoder(bytes.NewReader(out))
		for lines.UseNumber(); err == nil && lines.More(); {
			var line any
			err = lines.Decode(&line)
			got.addJSON("", line)
		}
		return got, err
	}
	req, err := m.signedRequest(p)
	if err != nil {
		return nil, err
	}
	resp, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	for name, values := range resp.Header {
		got[strings.ToLower(name)] = values
	}
	got.add("status", fmt.Sprint(resp.StatusCode))
	got.add("sha256", digest(body))
	if bytes.HasPrefix(body, []byte("<")) {
		got.addXML(body)
	} else if value := any(nil); json.Unmarshal(body, &value) == nil {
		got.addJSON("", value)
	}
	return got, err
}

func (m *machine) signedRequest(p probe) (*http.Request, error) {
	method, url, _ := strings.Cut(p.Request, " ")
	req, err := http.NewRequestWithContext(m.Context(), method, url, strings.NewReader(p.Body))
	if err != nil {
		return nil, err
	}
	for name, value := range p.Header {
		req.Header.Set(name, value)
	}
	if p.AccessKey == "anonymous" {
		return req, nil
	}
	service, payload := "s3", digest([]byte(p.Body))
	if method == http.MethodPost && req.URL.Path == "/" {
		service = "iam"
		req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	} else if p.Body != "" {
		sum := md5.Sum([]byte(p.Body))
		req.Header.Set("Content-MD5", base64.StdEncoding.EncodeToString(sum[:]))
	}
	req.Header.Set("X-Amz-Content-Sha256", payload)
	key := aws.Credentials{AccessKeyID: cmp.Or(p.AccessKey, rootAccessKey), SecretAccessKey: cmp.Or(p.Secret, rootSecret)}
	signer := v4.NewSigner(func(o *v4.SignerOptions) { o.DisableURIPathEscaping = true })
	return req, signer.SignHTTP(m.Context(), key, req, payload, service, "us-east-1", time.Now())
}

// unavailable is the error code of 503.
const unavailable = "ServiceUnavailable"

// compare returns an error unless today's response has all that the probe wants. It may have further names.
func (m *machine) compare(p probe) error {
	got, err := m.ask(p)
	if err != nil {
		return err
	}
	if slices.Equal(got["status"], []string{"503"}) {
		return fmt.Errorf("%s: %s: %s", p.Request, unavailable, got["/Error/Message"])
	}
	for _, name := range slices.Sorted(maps.Keys(p.Want)) {
		have, want := got[name], p.Want[name]
		if m.Version <= 6 && slices.Equal(have, []string{"10000"}) && (strings.HasSuffix(name, "/MaxParts") || strings.HasSuffix(name, "/MaxUploads")) {
			continue // with MinIO's answers, later releases announce MinIO's page size
		}
		if m.Version == 1 && (strings.HasSuffix(name, "/LastModified") || strings.HasSuffix(name, "/CreationDate")) {
			have, want = wholeSeconds(have), wholeSeconds(want) // later releases list no milliseconds
		}
		if p.Grows {
			have = have[:min(len(have), len(want))]
		}
		if !slices.Equal(have, want) {
			err = errors.Join(err, fmt.Errorf("%s is %.500s, want %.500s", name, strings.Join(have, ", "), strings.Join(want, ", ")))
		}
	}
	if err != nil {
		return fmt.Errorf("%s%s %.100s %s %s\n%w", p.Command, p.Request, p.Body, p.AccessKey, got["/Error/Message"], err)
	}
	return nil
}

func wholeSeconds(times []string) (whole []string) {
	for _, text := range times {
		text, _, _ = strings.Cut(text, ".")
		whole = append(whole, text)
	}
	return whole
}

// check repeats a probe only while the store says to try again: a wrong response is a fault even if a later one is right.
func (m *machine) check(when string, probes []probe) {
	m.Helper()
	if len(probes) == 0 {
		m.Errorf("%s: there is nothing to check", when)
	}
	for _, p := range probes {
		m.eventually(func() error {
			err := m.compare(p)
			if err != nil && strings.Contains(err.Error(), unavailable) {
				return fmt.Errorf("%s: %w", when, err)
			} else if err != nil {
				m.Errorf("%s: %v", when, err)
			}
			return nil
		})
	}
	if m.Failed() {
		m.FailNow()
	}
}

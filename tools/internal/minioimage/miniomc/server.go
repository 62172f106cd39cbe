package miniomc

// Requests to the server of an alias.

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"encoding/xml"
	"errors"
	"io"
	"maps"
	"net/http"
	"net/url"
	"path/filepath"
	"syscall"
	"time"

	"ashlar/internal/webproxy"
	"ashlar/s3gw/minioapi"
	"ashlar/s3gw/s3client"
)

const (
	defaultRegion = "us-east-1"
	// Many scripts do not wait for the server, so a request is tried for about six seconds.
	attemptsMax = 7
	firstPause  = 100 * time.Millisecond
	stallMax    = 5 * time.Minute
	// responseBytesMax bounds an error, a bucket's setting, or a response of the admin API.
	responseBytesMax = 256 << 20
)

type server struct {
	ctx    context.Context
	alias  string
	client s3client.Client
}

func (s *session) newHTTP() (*http.Client, error) {
	files, _ := filepath.Glob(filepath.Join(s.configDir(), "certs", "CAs", "[^.]*"))
	roots, err := s.RootCAs(files...)
	if err != nil {
		return nil, err
	}
	trust := &tls.Config{RootCAs: roots, InsecureSkipVerify: s.switchedOn("insecure")}
	client := s3client.NewHTTP(trust, 2, stallMax)
	client.Transport.(*http.Transport).Proxy = webproxy.In(s.Getenv)
	return client, nil
}

func (s *session) serverOf(name string, a alias) *server {
	keys := s3client.Keys{AccessKey: a.AccessKey, SecretKey: a.SecretKey, Token: a.SessionToken, Region: cmp.Or(s.Getenv("MC_REGION"), defaultRegion)}
	return &server{s.ctx, name, s3client.Client{Endpoint: a.URL, Keys: keys, HTTP: s.http}}
}

// open returns only a response of success. The caller closes its body.
func (v *server) open(call s3client.Call) (resp *http.Response, err error) {
	if len(call.Body) > 0 { // settings of buckets and locked objects need it
		sum := md5.Sum(call.Body)
		header := http.Header{"Content-Md5": {base64.StdEncoding.EncodeToString(sum[:])}}
		maps.Copy(header, call.Header)
		call.Header = header
	}
	var signedFor string
	again := func(err error) bool {
		return errors.Is(err, syscall.ECONNREFUSED) || s3client.StatusOf(err) == http.StatusServiceUnavailable || signedFor != v.client.Region
	}
	err = s3client.Retry(v.ctx, attemptsMax, firstPause, again, func() error {
		signedFor = v.client.Region
		resp, err = v.openOnce(call)
		return err
	})
	return resp, err
}

// openOnce adopts the region that a rejection names.
func (v *server) openOnce(call s3client.Call) (*http.Response, error) {
	r, err := v.client.Request(v.ctx, call)
	if err != nil {
		return nil, err
	}
	if v.client.AccessKey == "" {
		r.Header.Del("Authorization")
	}
	resp, err := v.client.HTTP.Do(r)
	if err != nil || resp.StatusCode/100 == 2 {
		return resp, err
	}
	var doc struct{ Code, Message, Region string }
	if text, _ := readBody(resp); json.Unmarshal(text, &doc) != nil { // the admin API has JSON
		_ = xml.Unmarshal(text, &doc) // the status tells enough
	}
	if resp.StatusCode == http.StatusBadRequest {
		v.client.Region = cmp.Or(doc.Region, resp.Header.Get("X-Amz-Bucket-Region"), v.client.Region)
	}
	return nil, &s3client.Error{Status: resp.StatusCode, Code: cmp.Or(doc.Code, resp.Status), Message: doc.Message}
}

func readBody(resp *http.Response) ([]byte, error) {
	defer resp.Body.Close()
	return io.ReadAll(http.MaxBytesReader(nil, resp.Body, responseBytesMax))
}

// do decodes the response's XML into doc, unless that is nil.
func (v *server) do(call s3client.Call, doc any) error {
	resp, err := v.open(call)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	return s3client.Decode(resp, doc)
}

func (v *server) read(call s3client.Call) ([]byte, error) {
	resp, err := v.open(call)
	if err != nil {
		return nil, err
	}
	return readBody(resp)
}

// query takes names and values in turn.
func query(pairs ...string) url.Values {
	values := url.Values{}
	for i := 0; i < len(pairs); i += 2 {
		values.Set(pairs[i], pairs[i+1])
	}
	return values
}

// sealed is a body that the admin API wants encrypted.
type sealed fields

func adminCall(method, path string, q url.Values) s3client.Call {
	return s3client.Call{Method: method, Bucket: "minio", Key: "admin/v3/" + path, Query: q}
}

// admin calls the admin API. The body and the result are JSON, and either may be nil.
func (v *server) admin(method, path string, q url.Values, body, result any) (err error) {
	call := adminCall(method, path, q)
	if body != nil {
		if call.Body, err = json.Marshal(body); err != nil {
			return err
		}
	}
	if _, ok := body.(sealed); ok {
		key, err := minioapi.NewKey(v.client.SecretKey)
		if err != nil {
			return err
		}
		call.Body = key.Seal(call.Body)
		call.Header = http.Header{"Content-Type": {"application/octet-stream"}}
	}
	text, err := v.read(call)
	if err != nil || result == nil {
		return err
	}
	if !json.Valid(text) { // it is encrypted
		key, err := minioapi.KeyOf(v.client.SecretKey, text)
		if err != nil {
			return err
		}
		if text, err = key.Open(text); err != nil {
			return err
		}
	}
	return json.Unmarshal(text, result)
}

// decodeStrictly fails on a field that the value would lose.
func decodeStrictly(text []byte, value any) error {
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	return d.Decode(value)
}

func (v *server) sendXML(call s3client.Call, doc any) (err error) {
	if call.Body, err = xml.Marshal(doc); err != nil {
		return err
	}
	return v.do(call, nil)
}

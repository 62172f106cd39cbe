package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"ashlar/s3gw/keyring"
	"ashlar/s3gw/s3client"
	"ashlar/tools/network"
	"ashlar/tools/ports"
)

// What the owner stores. No text repeats itself, so compression leaves it recognizable.
const (
	contentMark = "Vq7xK2mZ-content-8rTbN4wJ"
	nameMark    = "Hj3pL9dC-name-5sYgE1uA"
	tagMark     = "Rf6nW8kB-tag-2zXcM7oQ"
	userMark    = "Gt4vD1yS-user-9iPeU3lF"
)

// contents has an object that is stored as copies, and one with an erasure code.
var contents = map[string]string{nameMark: contentMark, nameMark + "-large": strings.Repeat(contentMark, 100_000)}

// owner uses a store from its own machine.
type owner struct {
	s3client.Client
	root s3client.Keys
	user s3client.Keys
}

func newOwner(n *network.Network, node, endpoint, accessKey, secret string) *owner {
	dial := func(_ context.Context, network, address string) (conn net.Conn, err error) {
		entered := n.Enter(node, func() { conn, err = net.DialTimeout(network, address, 5*time.Second) })
		return conn, errors.Join(entered, err)
	}
	client := &http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}, Timeout: 30 * time.Second}
	return &owner{Client: s3client.Client{Endpoint: endpoint, HTTP: client}, root: s3client.Keys{AccessKey: accessKey, SecretKey: secret, Region: "us-east-1"}}
}

func (o *owner) call(ctx context.Context, as s3client.Keys, call s3client.Call) (string, error) {
	c := o.Client
	c.Keys = as
	resp, err := c.Open(ctx, call)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return "", s3client.ErrorOf(resp)
	}
	body, err := io.ReadAll(resp.Body)
	return string(body), err
}

func (o *owner) ready(ctx context.Context) error {
	_, err := o.call(ctx, o.root, s3client.Call{Method: http.MethodGet})
	return err
}

var createdKey = regexp.MustCompile(`(?s)<AccessKeyId>(.*?)<.*<SecretAccessKey>(.*?)<`)

// store creates a bucket, its objects and a user, all with the defaults.
func (o *owner) store(ctx context.Context) error {
	iam := func(form string) s3client.Call {
		return s3client.Call{Method: http.MethodPost, Service: "iam", Body: []byte("Version=2010-05-08&UserName=" + userMark + "&Action=" + form),
			Header: http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}}
	}
	calls := []s3client.Call{{Method: http.MethodPut, Bucket: "photos"}}
	for name, content := range contents {
		calls = append(calls, s3client.Call{Method: http.MethodPut, Bucket: "photos", Key: name, Body: []byte(content), Header: http.Header{"X-Amz-Tagging": {"kind=" + tagMark}}})
	}
	calls = append(calls, iam("CreateUser"), iam("AttachUserPolicy&PolicyArn=arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess"), iam("CreateAccessKey"))
	var body string
	for _, call := range calls {
		// Eight stores start at once, so some shards may still lack a leader. An SDK would repeat the request too.
		var err error
		_ = until(ctx, time.Minute, func() error { // err has the result
			body, err = o.call(ctx, o.root, call)
			if e, ok := errors.AsType[*s3client.Error](err); ok && e.Status == http.StatusServiceUnavailable {
				return err
			}
			return nil
		})
		if err != nil {
			return fmt.Errorf("%s %s/%s: %w", call.Method, call.Bucket, call.Key, err)
		}
	}
	key := createdKey.FindStringSubmatch(body)
	if key == nil {
		return errors.New("no access key was created: " + body)
	}
	o.user = s3client.Keys{AccessKey: key[1], SecretKey: key[2], Region: o.root.Region}
	return until(ctx, time.Minute, func() error { return o.read(ctx, o.user) })
}

func (o *owner) read(ctx context.Context, as s3client.Keys) error {
	for name, want := range contents {
		got, err := o.call(ctx, as, s3client.Call{Method: http.MethodGet, Bucket: "photos", Key: name})
		if err != nil || got != want {
			return errors.Join(fmt.Errorf("%s has %d of %d bytes", name, len(got), len(want)), err)
		}
	}
	return nil
}

// marks names the texts that must stay private.
func (o *owner) marks() [][2]string {
	return [][2]string{{"object content", contentMark}, {"object names", nameMark}, {"tags", tagMark}, {"user names", userMark},
		{"users' secret keys", o.user.SecretKey}, {"the root secret", o.root.SecretKey}, {"private keys", "PRIVATE KEY-----"}}
}

// search returns which of the marks, and whether a keyring, the files below the paths have as text.
func (o *owner) search(paths ...string) (found []string, err error) {
	const ring = "the keyring"
	has, searched := map[string]bool{}, 0
	look := func(data []byte) {
		searched += len(data)
		for _, m := range o.marks() {
			has[m[0]] = has[m[0]] || bytes.Contains(data, []byte(m[1]))
		}
		if len(data) < 1<<16 {
			r, err := keyring.Parse(data)
			has[ring] = has[ring] || err == nil && len(r.Keys()) > 0
		}
	}
	for _, path := range paths {
		err := filepath.WalkDir(path, func(path string, e fs.DirEntry, err error) error {
			if err == nil && e.Type().IsRegular() {
				err = eachExtent(path, look)
			}
			if errors.Is(err, fs.ErrNotExist) { // a service has replaced it
				return nil
			}
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	if searched == 0 {
		return nil, fmt.Errorf("there is nothing in %v", paths)
	}
	for _, m := range append(o.marks(), [2]string{ring}) {
		if has[m[0]] {
			found = append(found, m[0])
		}
	}
	return found, nil
}

// eachExtent reads the parts of a file that are no holes, in overlapping pieces.
func eachExtent(path string, look func([]byte)) error {
	const pieceBytes, overlapBytes = 4 << 20, 256
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	piece := make([]byte, pieceBytes+overlapBytes)
	for at := int64(0); ; at += pieceBytes {
		if at, err = f.Seek(at, unix.SEEK_DATA); errors.Is(err, unix.ENXIO) {
			return nil
		} else if err != nil {
			return err
		}
		n, err := f.ReadAt(piece, at)
		if err != nil && err != io.EOF {
			return err
		}
		look(piece[:n])
	}
}

// listening returns the addresses at which other machines reach the processes of a node.
func listening(n *network.Network, node string) (all []netip.AddrPort, err error) {
	var namespace string
	if entered := n.Enter(node, func() { namespace, err = os.Readlink("/proc/thread-self/ns/net") }); entered != nil || err != nil {
		return nil, errors.Join(entered, err)
	}
	processes, _ := filepath.Glob("/proc/[0-9]*")
	seen := 0
	for _, proc := range processes {
		if own, _ := os.Readlink(proc + "/ns/net"); own != namespace || proc == "/proc/1" { // our main thread visits nodes
			continue
		}
		addrs, _ := ports.Listening(proc) // it may have ended
		seen += len(addrs)
		for _, a := range addrs {
			if !a.Addr().IsLoopback() {
				all = append(all, netip.AddrPortFrom(netip.MustParseAddr(n.IP(node)), a.Port()))
			}
		}
	}
	if seen == 0 {
		return nil, fmt.Errorf("nothing listens on %s", node)
	}
	slices.SortFunc(all, netip.AddrPort.Compare)
	return slices.Compact(all), nil
}

// stranger says what each port of a node gives this machine without a credential. Anything private is an error.
func (o *owner) stranger(ctx context.Context, n *network.Network, node string) (string, error) {
	addrs, err := listening(n, node)
	if err != nil {
		return "", err
	}
	byResponse := map[string][]string{}
	for _, addr := range addrs {
		response, err := o.ask(ctx, addr)
		if err != nil {
			return "", fmt.Errorf("a stranger at %v: %w", addr, err)
		}
		byResponse[response] = append(byResponse[response], fmt.Sprint(addr.Port()))
	}
	var parts []string
	for _, response := range slices.Sorted(maps.Keys(byResponse)) {
		parts = append(parts, response+" ("+strings.Join(byResponse[response], ", ")+")")
	}
	if parts == nil {
		return "no open port", nil
	}
	return strings.Join(parts, "; "), nil
}

func (o *owner) ask(ctx context.Context, addr netip.AddrPort) (string, error) {
	if said, err := ports.Answer(addr); err != nil || said == "" {
		return "disconnected", err
	}
	client := &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	endpoint, protocol := "https://"+addr.String(), "HTTPS"
	if resp, err := client.Head(endpoint); err != nil {
		endpoint, protocol = "http://"+addr.String(), "unencrypted HTTP"
	} else {
		resp.Body.Close()
	}
	var all strings.Builder
	for _, path := range []string{"/", "/photos", "/photos/" + nameMark, "/metrics"} {
		resp, err := client.Get(endpoint + path)
		if err != nil {
			return "", err
		}
		body, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		if err != nil {
			return "", err
		}
		if strings.HasSuffix(path, nameMark) { // an error repeats the name
			body = bytes.ReplaceAll(body, []byte(nameMark), nil)
		}
		all.Write(body)
	}
	for _, m := range o.marks() {
		if strings.Contains(all.String(), m[1]) {
			return "", errors.New("it gives " + m[0])
		}
	}
	guest := &owner{Client: s3client.Client{Endpoint: endpoint, HTTP: client}, root: s3client.Keys{AccessKey: "minioadmin", SecretKey: "minioadmin", Region: o.root.Region}}
	switch {
	case strings.Count(all.String(), "<Code>AccessDenied</Code>") >= 3:
		if guest.ready(ctx) == nil {
			return "", errors.New("it accepts MinIO's default key")
		}
		return "access denied, over " + protocol, nil
	case strings.Contains(all.String(), "# TYPE ashlar_"):
		return "metrics", nil
	}
	return "a response without data", nil
}

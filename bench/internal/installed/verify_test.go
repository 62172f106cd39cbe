package installed

import (
	"context"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"ashlar"
	"ashlar/bench/peers"
	"ashlar/bench/s3"
)

func TestFilesMustMatchTheEncryption(t *testing.T) {
	content := []byte(strings.Repeat("plaintext", 10))
	for _, c := range []struct {
		asked, named string
		offset       int64 // of the content in a sparse file; negative if it is absent
		want         string
	}{
		{s3.SSES3, s3.SSES3, -1, "<nil>"},
		{s3.SSES3, s3.SSES3, 0, "unencrypted"},
		{s3.SSES3, s3.SSES3, 64*ashlar.KiB + 10, "unencrypted"}, // across two reads
		{s3.SSES3, s3.SSES3, 3 * ashlar.GiB, "unencrypted"},
		{s3.SSES3, "", -1, "names the encryption"},
		{"", s3.SSES3, 0, "names the encryption"},
		{"", "", 5, "<nil>"},
		{"", "", -1, "in no file"},
	} {
		s := &side{dir: t.TempDir(), traits: map[string]string{}, Server: peers.Server{Encryption: c.asked}}
		f, err := os.Create(filepath.Join(s.dir, "disk"))
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		if _, err = f.Write(make([]byte, 200*ashlar.KiB)); err == nil && c.offset >= 0 {
			_, err = f.WriteAt(content[:sampleBytes], c.offset)
		}
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(s.inspect(s3.Probed{Content: content, Encryption: c.named})); !strings.Contains(got, c.want) {
			t.Errorf("%+v: %s", c, got)
		}
	}
}

func TestAddressesMustMatchTheTLS(t *testing.T) {
	plain, secure := httptest.NewServer(http.NotFoundHandler()), httptest.NewUnstartedServer(http.NotFoundHandler())
	secure.Config.ErrorLog = log.New(io.Discard, "", 0)
	secure.StartTLS()
	defer plain.Close()
	defer secure.Close()
	for _, c := range []struct {
		tls      string
		internal *httptest.Server
		want     string
	}{
		{TLSAll, secure, "want https"},
		{TLSInternal, plain, "does not use TLS"},
		{TLSNone, secure, "uses TLS"},
		{TLSInternal, secure, "404"}, // the addresses pass, and the server is no S3
		{TLSNone, plain, "404"},
	} {
		s := &side{Options: Options{TLS: c.tls}, internal: []string{c.internal.Listener.Addr().String()},
			Server: peers.Server{Endpoints: []string{plain.URL}, AccessKey: "a", SecretKey: "s"}}
		if got := fmt.Sprint(s.verify(context.Background())); !strings.Contains(got, c.want) {
			t.Errorf("%s with %s: %s, want %q", c.tls, c.internal.URL, got, c.want)
		}
	}
}

func TestDifferencesGroupTheServers(t *testing.T) {
	s := &Servers{options: Options{Hosts: 3}}
	for _, pair := range [][2]string{{"a", "cached"}, {"b", "direct"}, {"c", "cached"}} {
		s.sides = append(s.sides, &side{Server: peers.Server{Name: pair[0]}, traits: map[string]string{reads: pair[1], md5: "computed"}})
	}
	for _, want := range []string{"MD5 of a PUT, the same on all: computed.", "Reads, different. a, c: cached. b: direct."} {
		if got := s.Differences(); !slices.Contains(got, want) {
			t.Errorf("%q lacks %q", got, want)
		}
	}
}

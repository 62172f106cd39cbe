package console_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"ashlar/internal/integrationtest"
)

// storedPage tries what a page on another port of the console's host name can. Its arguments are the console's URL,
// the name of the session cookie, and a session of the page's author. The image delays the end of the load.
const storedPage = `<img src="/wait"><script type="module">
const [site, name, session] = [%q, %q, %q]
const ask = (path, options) => fetch(site + path, {mode: 'no-cors', credentials: 'include', ...options}).then(() => true, () => false)
const found = []
if (document.cookie) found.push('it reads ' + document.cookie)
if (await ask('/download?bucket=docs&key=page') != await ask('/download?bucket=docs&key=missing')) found.push('it learns which objects exist')
await ask('/files', {method: 'POST', body: new URLSearchParams('name=forged')})
for (const age of [60, 0]) { // a full jar drops the visitor's cookie, which a script cannot overwrite
  for (let i = 0; i < 400; i++) document.cookie = 'c' + i + '=x; Secure; Priority=High; Max-Age=' + age
}
for (const rest of ['Path=/', 'Path=/; Partitioned', 'Path=/files']) {
  for (const start of ['', '=']) document.cookie = start + name + '=' + session + '; Secure; ' + rest
}
await ask('/files')
await fetch('/found', {method: 'POST', body: found.join(', ')})
</script>`

// Browsers share cookies between the ports of a host name, and so between the console and S3.
func TestAStoredPageGainsNothingInABrowser(t *testing.T) {
	integrationtest.Needs(t, "Chromium")
	chromium, err := exec.LookPath("chromium-headless-shell")
	if err != nil {
		chromium, err = exec.LookPath("chromium")
	}
	if err != nil {
		t.Skip("not installed: chromium")
	}
	s := newSite(t)
	signIn := func(key string) *http.Cookie {
		r := httptest.NewRequest("POST", "https://console/sign-in", strings.NewReader(url.Values{"key": {key}, "secret": {rootSecret}}.Encode()))
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		return s.serve(s.Console, r).want(303).Result().Cookies()[0]
	}
	visitor, author := signIn("ROOT"), signIn("TENANT")
	ctx, finish := context.WithCancel(t.Context())
	defer finish()

	console := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		cookies := r.Header.Get("Cookie")
		if strings.Contains(cookies, author.Value) {
			t.Error("the page has planted its author's session:", cookies)
		}
		if r.Method == http.MethodPost && !strings.Contains(cookies, visitor.Value) {
			t.Error("the visitor is not signed in")
		}
		s.ServeHTTP(w, r)
	}))
	defer console.Close()
	s.api("PUT", "/docs/page", fmt.Sprintf(storedPage, console.URL, author.Name, author.Value)).want(200)
	page := s.api("GET", "/docs/page", "").want(200).Body.String()
	storage := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/":
			http.SetCookie(w, visitor)
			w.Header().Set("Content-Type", "text/html")
			fmt.Fprint(w, page)
		case "/wait":
			select {
			case <-ctx.Done():
			case <-r.Context().Done():
			}
		case "/found":
			if found, err := io.ReadAll(r.Body); err != nil || len(found) > 0 {
				t.Errorf("the page reports: %s (%v)", found, err)
			}
			finish()
		}
	}))
	defer storage.Close()

	limited, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	args := []string{"--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update",
		"--disable-sync", "--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", "--ignore-certificate-errors",
		"--user-data-dir=" + t.TempDir(), "--dump-dom", storage.URL}
	if os.Geteuid() == 0 {
		args = append(args, "--no-sandbox") // it does not work for root
	}
	cmd := exec.CommandContext(limited, chromium, args...)
	cmd.WaitDelay = 10 * time.Second
	out, err := cmd.CombinedOutput()
	if ctx.Err() == nil {
		t.Fatalf("the page did not finish: %v\n%s", err, out)
	}
	s.api("HEAD", "/forged", "").want(404)
}

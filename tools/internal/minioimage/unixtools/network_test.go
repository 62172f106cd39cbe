package unixtools_test

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/minioimage/minioshell"
)

func TestABrowsersCheckOfAnOldPageAsksForHealth(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.URL.Path, " ", r.UserAgent()) }))
	defer server.Close()
	for command, want := range map[string]string{
		"curl -fA Mozilla/5.0 URL/minio/index.html":       "/minio/health/live Mozilla/5.0",
		"wget -qO- -U Mozilla/5.0 URL/minio/login":        "/minio/health/live Mozilla/5.0",
		"curl -fA Mozilla/5.0 URL/site/index.html":        "/site/index.html Mozilla/5.0",
		"curl --user-agent backup URL/minio/index.html":   "/minio/index.html backup",
		"curl -A Mozilla -H User-Agent:backup URL/minio/": "/minio/ backup",
	} {
		var out strings.Builder
		p := minioshell.Programs{HasStore: func() bool { return false }}
		err := p.Run(t.Context(), minioshell.Call{Args: strings.Fields(strings.Replace(command, "URL", server.URL, 1)), Out: &out})
		if err != nil || out.String() != want {
			t.Errorf("%s: %q, %v", command, &out, err)
		}
	}
}

func TestClientsFollowTheScriptsProxyVariables(t *testing.T) {
	const proxied, direct = "through the proxy", "directly"
	var route atomic.Value
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		route.Store(map[bool]string{true: proxied, false: direct}[r.URL.IsAbs()])
	}))
	defer server.Close()
	url := strings.Replace(server.URL, "127.0.0.1", "0.0.0.0", 1) // the same server, but not exempt as a loopback address
	environ := []string{"PATH=/none", "MC_CONFIG_DIR=mc", "MC_HOST_s=" + strings.Replace(url, "//", "//user:secret@", 1), "URL=" + url, "http_proxy=" + server.URL}
	check := func(script, want string) {
		route.Store("nowhere")
		if err := new(minioshell.Programs).Run(t.Context(), minioshell.Call{Args: []string{"sh", "-c", script}, Environ: environ, Dir: t.TempDir()}); err != nil || route.Load() != want {
			t.Errorf("%s: exit code %d, sent %s", script, exit.Code(err), route.Load())
		}
	}
	for _, client := range []string{"curl $URL/a", "wget -O- $URL/a", "mc mb s/files"} {
		check(client, proxied)
		check("unset http_proxy; "+client, direct)
		check("no_proxy=0.0.0.0 "+client, direct)
		check("export HTTP_PROXY=$http_proxy; unset http_proxy; "+client, proxied)
	}
	check("curl --noproxy '*' $URL/a", direct)
	check("wget --no-proxy -O- $URL/a", direct)
}

func TestClientsTrustTheScriptsCAs(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer server.Close()
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	environ := []string{"PATH=/none", "MC_CONFIG_DIR=mc", "MC_HOST_s=" + strings.Replace(server.URL, "//", "//user:secret@", 1), "URL=" + server.URL, "CA=" + string(ca)}
	scripts := []string{"CURL_CA_BUNDLE=cas/a curl $URL/a"}
	for _, client := range []string{"curl $URL/a", "wget -O- $URL/a", "mc mb s/files"} {
		scripts = append(scripts, "SSL_CERT_FILE=cas/a "+client+" && ! "+client, "export SSL_CERT_DIR=none:cas; "+client)
	}
	for _, script := range scripts {
		args := []string{"sh", "-c", `mkdir cas; echo "$CA" >cas/a; ` + script}
		if err := new(minioshell.Programs).Run(t.Context(), minioshell.Call{Args: args, Environ: environ, Dir: t.TempDir()}); err != nil {
			t.Errorf("%s: exit code %d", script, exit.Code(err))
		}
	}
}

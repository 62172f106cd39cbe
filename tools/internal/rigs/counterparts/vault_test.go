//go:build counterparts

package counterparts

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/encrypt"
	"github.com/pelletier/go-toml/v2"

	"ashlar/s3gw/sse"
	"ashlar/s3gw/store"
	"ashlar/s3gw/transit"
	"ashlar/s3gw/trust"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/operate"
)

type vault struct {
	transit.Config
	t      *testing.T
	client *http.Client
}

// startVault starts a server with TLS. Its token has only the capabilities that the manual names.
func startVault(t *testing.T) *vault {
	dir, address := t.TempDir(), freeAddress()
	v := &vault{t: t, Config: transit.Config{Address: "https://" + address, CAFile: filepath.Join(dir, "vault-ca.pem"), TokenFile: file(t, ""), SSES3Key: "objects", KMSKeys: []string{"finance"}}}
	cmd := exec.Command("vault", "server", "-dev-tls", "-dev-tls-cert-dir", dir, "-dev-listen-address", address, "-dev-root-token-id", "root", "-dev-no-store-token")
	cmd.Env = []string{"HOME=" + dir}
	start(t, cmd)
	devtest.Eventually(t, time.Minute, func() error {
		roots, err := trust.TLS(v.CAFile)
		v.client = &http.Client{Transport: &http.Transport{TLSClientConfig: roots}}
		if err == nil {
			_, err = v.post("sys/mounts/transit", `{"type": "transit"}`)
		}
		return err
	})
	must(v.post("transit/keys/objects", "{}"))
	must(v.post("transit/keys/finance", "{}"))
	must(v.post("sys/policies/acl/ashlar", fmt.Sprintf(`{"policy": %q}`,
		`path "transit/encrypt/*" { capabilities = ["update"] } path "transit/decrypt/*" { capabilities = ["update"] }`)))
	v.newToken()
	return v
}

func (v *vault) post(path, doc string) (string, error) {
	r := must(http.NewRequestWithContext(v.t.Context(), http.MethodPost, v.Address+"/v1/"+path, strings.NewReader(doc)))
	r.Header.Set("X-Vault-Token", "root")
	response, err := v.client.Do(r)
	if err != nil {
		return "", err
	}
	text := body(response, nil)
	if response.StatusCode/100 != 2 {
		return "", fmt.Errorf("%s: %s", path, text)
	}
	return text, nil
}

func (v *vault) newToken() {
	var created struct {
		Auth struct {
			Token string `json:"client_token"`
		}
	}
	check(json.Unmarshal([]byte(must(v.post("auth/token/create", `{"policies": ["ashlar"]}`))), &created))
	check(os.WriteFile(v.TokenFile, []byte(created.Auth.Token), 0o600))
}

// checkErrors compares Vault's responses with what package transit expects of them.
func (v *vault) checkErrors() {
	ctx, keys := v.t.Context(), must(transit.New(v.Config))
	check(keys.Check(ctx))
	name, sealed, err := keys.Seal(ctx, store.SSES3, "", sse.NewKey(), []byte("one"))
	check(err)
	for _, c := range []struct {
		name, data string
		want       error
	}{{name, "other", sse.ErrKey}, {"finance", "one", sse.ErrKey}, {"missing", "one", store.ErrNoSuchEncryptionKey}} {
		if _, err := keys.Open(ctx, store.SSES3, c.name, sealed, []byte(c.data)); !errors.Is(err, c.want) {
			v.t.Errorf("%v: %v", c, err)
		}
	}
}

func TestVault(t *testing.T) {
	v, c := startVault(t), startCluster(t)
	v.checkErrors()
	key, table := c.localKey(), "[vault]\n"+string(must(toml.Marshal(v.Config)))
	c.configure(table)
	check(c.put(key, "sse-s3", minio.PutObjectOptions{}))
	check(c.put(key, "sse-kms", minio.PutObjectOptions{ServerSideEncryption: must(encrypt.NewSSEKMS("finance", nil))}))

	request := operate.KeyringRequest{Keyring: must(os.ReadFile(c.etc("keyring"))), Vault: &v.Config}
	operator, end, err := connect.Target{Dir: c.Config().Dir}.Operate(t.Context())
	check(err)
	defer end()
	devtest.Eventually(t, time.Minute, func() error {
		report := must(operator.Keyring(t.Context(), request, t.Logf))
		if report.Rewrapped < 2 || report.Failed > 0 {
			return fmt.Errorf("%+v", report)
		}
		t.Logf("re-wrapped %d keys from the keyring to Vault", report.Rewrapped)
		return nil
	})
	must(v.post("transit/keys/objects/rotate", "{}"))
	check(c.put(key, "rotated", minio.PutObjectOptions{}))

	for name, text := range c.original {
		c.original[name] = withoutKey(text, "keyring-file")
	}
	must(v.post("auth/token/revoke", fmt.Sprintf(`{"token": %q}`, must(os.ReadFile(v.TokenFile)))))
	c.configure(table)
	objects := []string{"first", "sse-s3", "sse-kms", "rotated"}
	for _, object := range objects {
		want(t, code(c.get(c.root, object)), "ServiceUnavailable")
	}
	v.newToken()
	for _, object := range objects {
		check(c.get(key, object))
	}
	t.Logf("without the keyring, %s give 503 with a revoked token and are read with a new one", objects)
	must(v.post("sys/seal", "{}"))
	want(t, code(c.put(c.root, "sealed", minio.PutObjectOptions{})), "ServiceUnavailable")
}

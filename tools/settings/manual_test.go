package settings

import (
	"fmt"
	"go/constant"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon"
	"ashlar/daemon/rollcall"
	"ashlar/diskmgr/smart"
	"ashlar/placement"
	"ashlar/placement/wire"
	"ashlar/s3gw"
	"ashlar/s3gw/s3"
)

// manual reads the tables of docs/reference/configuration.md: the keys of each file, with their
// defaults as they are printed there.
func manual(t *testing.T) map[string]map[string]string {
	t.Helper()
	page, err := os.ReadFile("../../docs/reference/configuration.md")
	if err != nil {
		t.Fatal(err)
	}
	tables, file, table := map[string]map[string]string{}, "", ""
	for line := range strings.Lines(string(page)) {
		if m := regexp.MustCompile(`^## (.*)\.toml`).FindStringSubmatch(line); m != nil {
			file, table = m[1], ""
			tables[file] = map[string]string{}
		}
		if m := regexp.MustCompile("^`\\[+([a-z-]+)\\]+`").FindStringSubmatch(line); m != nil {
			table = m[1] + "."
			tables[file][m[1]] = ""
		}
		cells := strings.Split(line, "|")
		if len(cells) < 5 || !strings.HasPrefix(cells[1], " `") {
			continue
		}
		keys, values := strings.Split(cells[1], ","), strings.Split(cells[2], ",")
		for i, key := range keys {
			value := ""
			if len(values) == len(keys) {
				value = strings.TrimPrefix(strings.TrimSpace(values[i]), "none")
			}
			tables[file][table+strings.Trim(key, " `[]")] = value
		}
	}
	return tables
}

// TestManualHasTheDefaults compares each default, and thereby its unit, with the source.
func TestManualHasTheDefaults(t *testing.T) {
	host := daemon.Config{Name: "a1", Zone: "a", Dir: "d", Listen: "10.0.0.1:1", ListenRPC: "10.0.0.1:2", Placement: []string{"p:1"}, Disks: []string{"auto"}}
	given := reflect.ValueOf(host)
	if err := host.Check(); err != nil {
		t.Fatal(err)
	}
	daemonWant := map[string]any{"engine": "auto", "writers": 0, "tls-mode": wire.TLSRequire, "missing-after": rollcall.DefaultSettle, "smart-dir": smart.Dir}
	for i, f := range reflect.VisibleFields(given.Type()) {
		if value := reflect.ValueOf(host).Field(i); given.Field(i).IsZero() && !value.IsZero() && f.Name != "Rack" {
			daemonWant[f.Tag.Get("toml")] = value.Interface()
			if isDuration(f.Type) {
				daemonWant[f.Tag.Get("toml")] = time.Duration(value.Int())
			}
		}
	}
	want := map[string]map[string]any{"daemon": daemonWant, "placement": newClusterDefaults(t), "gateway": {
		"region": source(t, "s3gw/buckets.go", `const usEast1 = (.*)`), "any-region": false, "signature-v2": false,
		"tls-mode": wire.TLSRequire, "default-encryption": "AES256", "keyring-on-disks": (&s3gw.Config{KeyringFile: "keyring"}).KeepsKeyringOnDisks(),
		"console-unencrypted": false, "tls-own-ca": false, "notify.unencrypted": false,
		"shutdown-delay":     time.Duration(source(t, "s3gw/gateway.go", `shutdownDelay = (.*)`).(int64)),
		"shutdown-grace":     time.Duration(source(t, "s3gw/gateway.go", `shutdownGrace = (.*)`).(int64)),
		"partition-bytes":    source(t, "s3gw/internal/buckets/split/plan.go", `partitionBytesUsual = (.*)`),
		"notify-queue-max":   0,
		"replication.region": "us-east-1", "replication.plain-http": false, "replication.delete-versions": false,
		"replication.only-allowed-destinations": false, "replication.lifecycle-markers": false, "replication.verbatim-keys": false,
		"replication.bytes-per-second": 0, "replication.unencrypted-replicas": false,
		"replication.requests": source(t, "s3gw/internal/replication/transfer/link.go", `RequestsDefault = (.*)`),
		"object-ownership":     s3.OwnerEnforced, "answers": s3gw.AnswersAWS, "console-mode": source(t, "s3gw/console/mode.go", `ModeStatus = (.*)`), "vault.mount": source(t, "s3gw/transit/transit.go", `cfg.Mount = (.*)`),
	}}
	for key, name := range map[string]string{"oidc.label": "label", "oidc.username-claim": "usernameClaim", "oidc.groups-claim": "groupsClaim", "ldap.username-attribute": "usernameAttribute",
		"sign-on.check-every": "checkEvery", "sign-on.revoke-within": "revokeWithin", "sign-on.key-lifetime": "keyLifetime"} {
		value := source(t, "s3gw/internal/auth/signon/*.go", name+`Default += (.*)`)
		if n, ok := value.(int64); ok {
			value = time.Duration(n)
		}
		want["gateway"][key] = value
	}
	for service, keys := range manual(t) {
		for key, written := range keys {
			if value, ok := want[service][key]; !ok && written != "" {
				t.Errorf("%s.toml: %s has the default %s in docs/reference/configuration.md, and none in the code", service, key, written)
			} else if ok && !same(written, value) {
				t.Errorf("%s.toml: %s has the default %s in docs/reference/configuration.md, and %v in the code", service, key, written, value)
			}
			delete(want[service], key)
		}
		for key, value := range want[service] {
			t.Errorf("docs/reference/configuration.md lacks %s of %s.toml and its default %v", key, service, value)
		}
	}
}

// newClusterDefaults reads what a new cluster gets from the function that fills it in.
func newClusterDefaults(t *testing.T) map[string]any {
	want := map[string]any{"tls-mode": wire.TLSRequire}
	for f := range reflect.TypeFor[placement.NewCluster]().Fields() {
		if f.Name == "ExpectDisks" {
			want["new-cluster.expect-disks"] = int(ashlar.Code{K: 8, M: 4}.Pieces())
			continue
		}
		value := source(t, "placement/config.go", `(?m)c\.`+f.Name+` = cmp\.Or\(c\.`+f.Name+`, (.*)\)$`)
		if isDuration(f.Type) {
			value = time.Duration(value.(int64))
		}
		want["new-cluster."+f.Tag.Get("toml")] = value
	}
	return want
}

// source evaluates the constant that a line of the code has.
func source(t *testing.T, file, line string) any {
	t.Helper()
	paths, err := filepath.Glob("../../" + file)
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if m := regexp.MustCompile(line).FindSubmatch(text); m != nil {
			return evaluate(t, string(m[1]))
		}
	}
	t.Fatalf("%s has no line %s any more: correct this test", file, line)
	return nil
}

func evaluate(t *testing.T, expression string) any {
	t.Helper()
	expression, _, _ = strings.Cut(expression, "//")
	expression = regexp.MustCompile(`ashlar\.Code{K: (\d+), M: (\d+)}`).ReplaceAllString(expression, `"$1+$2"`)
	for name, value := range map[string]int64{"c.Shards": 16, "time.Second": int64(time.Second), "time.Minute": int64(time.Minute), "time.Hour": int64(time.Hour), "ashlar.MiB": 1 << 20} {
		expression = strings.ReplaceAll(expression, name, strconv.FormatInt(value, 10))
	}
	expression = strings.Replace(expression, "Duration(", "(", 1)
	v, err := types.Eval(token.NewFileSet(), nil, token.NoPos, expression)
	if err != nil {
		t.Fatalf("%s: %v", expression, err)
	}
	if v.Value.Kind() == constant.String {
		return constant.StringVal(v.Value)
	}
	n, _ := constant.Int64Val(v.Value)
	return n
}

// same compares a value as the manual writes it with one of the code.
func same(written string, value any) bool {
	if span, ok := value.(time.Duration); ok {
		text, err := strconv.Unquote(written)
		d, badSpan := time.ParseDuration(text)
		return err == nil && badSpan == nil && d == span
	}
	if text, ok := value.(string); ok {
		return written == strconv.Quote(text)
	}
	return written == fmt.Sprint(value)
}

package container

import (
	"bytes"
	"context"
	"encoding/base64"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"ashlar"
	"ashlar/internal/secrets"
	"ashlar/placement/pki"
	"ashlar/placement/wire"
	"ashlar/s3gw/textfile"
	"ashlar/tools/internal/recovery"
	"ashlar/tools/internal/setup"
)

const testPassword = "the-root-password"

// testVolume is a directory with the folders config and state.
type testVolume string

// start runs the steps of a start that write the configuration and the keys.
func (v testVolume) start(t *testing.T, variables ...string) (*container, error) {
	return v.startWith(t, func(*container) {}, variables...)
}

func (v testVolume) startWith(t *testing.T, change func(*container), variables ...string) (*container, error) {
	t.Cleanup(func() { check(t, secrets.Use(secrets.Keys{})) })
	c := &container{Installer: setup.Installer{Out: io.Discard, Options: setup.Options{Name: "container", Address: "127.0.0.1", NoRootSecret: true, RootAccessKey: "admin"}, Machine: &setup.Machine{
		ConfigDir: string(v) + "/config", StateDir: string(v) + "/state", Ports: setup.UsualPorts, Give: func(string, string, string, fs.FileMode) error { return nil }}}}
	check(t, os.MkdirAll(c.ConfigDir, 0o700))
	o := &Container{MinIOArgs: []string{"server", "/data"}, Environ: append([]string{"MINIO_ROOT_USER=admin", "MINIO_ROOT_PASSWORD=" + testPassword}, variables...)}
	var err error
	c.env, err = o.readEnvironment()
	check(t, err)
	c.findKeys = func(context.Context, []string, string) (*recovery.DiskKeys, error) { return nil, nil }
	change(c)
	if err := c.openRecord(); err != nil {
		return c, err
	}
	prepare := func(context.Context) error {
		if c.Record != nil {
			return nil
		}
		return c.recordNewStore(&setup.ContainerState{})
	}
	if err := setup.InTurn(t.Context(), c.restoreKeyring, func(context.Context) error { return c.followKeyring() }, prepare, c.configure); err != nil {
		return c, err
	}
	c.Record.Plan.ID = ashlar.ClusterID{1}
	return c, c.SaveRecord()
}

// run expects a start after which all keys open, and returns the keyring.
func (v testVolume) run(t *testing.T, variables ...string) string {
	t.Helper()
	c, err := v.start(t, variables...)
	check(t, err)
	_, err = pki.OpenAuthority(c.TLSDir(setup.PlacementService))
	check(t, err)
	_, err = wire.OpenIdentity(c.ConfigPath(setup.OperatorDir), "", wire.RoleOperator, nil)
	check(t, err)
	if root, err := textfile.Secret(c.gateway.RootSecretFile); root != c.env.secret {
		t.Errorf("the gateway gets the root secret %q, %v", root, err)
	}
	ring, err := textfile.Read(c.gateway.KeyringFile)
	check(t, err)
	return string(ring)
}

func (v testVolume) files(t *testing.T) map[string][]byte {
	all := map[string][]byte{}
	check(t, filepath.WalkDir(string(v), func(path string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			all[path], err = os.ReadFile(path)
		}
		return err
	}))
	return all
}

func (v testVolume) filesWith(t *testing.T, texts ...string) (paths []string) {
	for path, content := range v.files(t) {
		if slices.ContainsFunc(texts, func(text string) bool { return bytes.Contains(content, []byte(text)) }) {
			paths = append(paths, path)
		}
	}
	return paths
}

func (v testVolume) checkSealed(t *testing.T) {
	t.Helper()
	if paths := v.filesWith(t, "PRIVATE KEY", "sse-s3 ", testPassword); paths != nil {
		t.Errorf("these have secrets: %q", paths)
	}
}

// asOfVersion6 returns a volume without sealed files, and its keyring.
func asOfVersion6(t *testing.T, ring string) (testVolume, string) {
	v := testVolume(t.TempDir())
	if ring != "" {
		check(t, os.Mkdir(string(v)+"/config", 0o700))
		check(t, os.WriteFile(string(v)+"/config/keyring", []byte(ring), 0o600))
	}
	ring = v.run(t)
	for name, text := range map[string]string{"root.secret": testPassword, "notify-a.secret": testPassword, ".new-keyring-1": ring, "keyring.before-1": ring} {
		check(t, os.WriteFile(string(v)+"/config/"+name, []byte(text), 0o600))
	}
	return v, ring
}

func kmsValue(name string) string {
	return name + ":" + base64.StdEncoding.EncodeToString(bytes.Repeat([]byte(name[:1]), 32))
}

func keyringFile(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "keyring")
	check(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func TestVolumeOpensOnlyWithTheSuppliedKey(t *testing.T) {
	a, b, secret := newKeyLine(t, "a"), newKeyLine(t, "b"), strings.Repeat("s", 32)
	for variable, s := range map[string]struct{ value, next, previous, ring string }{
		kmsVariable:             {kmsValue("one"), kmsValue("two"), kmsValue("one"), ""},
		"ASHLAR_CLUSTER_SECRET": {secret, secret + "2", secret, string(deriveKeyring(secret)) + b},
		"ASHLAR_KEYRING_FILE":   {keyringFile(t, a), keyringFile(t, b), a, a + b},
	} {
		old, ring := asOfVersion6(t, s.ring)
		for v, ring := range map[testVolume]string{old: ring, testVolume(t.TempDir()): ""} {
			if got := v.run(t, variable+"="+s.value); !strings.HasPrefix(got, ring) {
				t.Errorf("%s: keys are lost", variable)
			}
			v.checkSealed(t)
			before := v.files(t)
			for value, want := range map[string]string{"": variable + " is not set", s.next: previousVariable} {
				_, err := v.start(t, variable+"="+value, "MINIO_ROOT_PASSWORD=another-password")
				if !ashlar.Is(err, ashlar.Denied) || !strings.Contains(err.Error(), want) || !maps.EqualFunc(before, v.files(t), bytes.Equal) {
					t.Errorf("%s=%s: %v", variable, value, err)
				}
			}
		}
		old.run(t, variable+"="+s.next, previousVariable+"="+s.previous)
		old.checkSealed(t)
		if _, err := old.start(t, variable+"="+s.value); err == nil {
			t.Errorf("%s: the replaced key opens the volume", variable)
		}
		if got := old.run(t, variable+"="+s.next); !strings.Contains(got, ring[strings.LastIndex(ring, "sse-s3"):]) {
			t.Errorf("%s: the current key is lost", variable)
		}
	}
}

func TestSealingContinuesAfterAnInterruption(t *testing.T) {
	key := kmsVariable + "=" + kmsValue("one")
	v, ring := asOfVersion6(t, "")
	before := v.files(t)
	v.run(t, key)
	// Each file by itself is as before, so the order of the steps does not matter.
	for path, content := range before {
		if strings.HasSuffix(path, ".toml") || strings.HasSuffix(path, setup.RecordFile) {
			continue
		}
		check(t, os.WriteFile(path, content, 0o600))
		if got := v.run(t, key); !strings.HasPrefix(got, ring) {
			t.Errorf("with the old %s, keys are lost", path)
		}
		v.checkSealed(t)
	}
}

func TestWithoutASuppliedKeyThePasswordMayChange(t *testing.T) {
	v, ring := asOfVersion6(t, "")
	if v.run(t) != ring || v.filesWith(t, testPassword) != nil || v.run(t, "MINIO_ROOT_PASSWORD=another-password") != ring {
		t.Errorf("the keyring has changed, or the password is in %q", v.filesWith(t, testPassword))
	}
	v.run(t, kmsVariable+"="+kmsValue("one"))
	v.run(t, previousVariable+"="+kmsValue("one"))
	if got := v.run(t); !strings.HasPrefix(got, ring) {
		t.Error("the keys are lost after the variable was removed")
	}
}

func TestLastCopyOfAKeyStays(t *testing.T) {
	v, ring := asOfVersion6(t, "")
	own := []string{"ASHLAR_KEYRING_FILE=" + string(v) + "/config/keyring", "MINIO_ROOT_PASSWORD_FILE=" + string(v) + "/config/root.secret"}
	for range 2 {
		if v.run(t, own...) != ring {
			t.Error("a file of the volume that a variable names has changed")
		}
	}

	// The volume is sealed with a lost key, and the operator has the keyring that the objects need.
	v.run(t, kmsVariable+"="+kmsValue("one"))
	check(t, os.Rename(string(v)+"/config/keyring", string(v)+"/lost"))
	if _, err := v.start(t, kmsVariable+"="+kmsValue("two")); !ashlar.Is(err, ashlar.Denied) {
		t.Errorf("without a keyring: %v", err)
	}
	if v.run(t, "ASHLAR_KEYRING_FILE="+keyringFile(t, ring)) != ring {
		t.Error("the supplied keyring is not used")
	}
}

func TestRootPasswordNeverOpensTheKeysOnTheDisks(t *testing.T) {
	for _, variable := range []string{
		kmsVariable + "=" + kmsValue("one"), "ASHLAR_CLUSTER_SECRET=" + strings.Repeat("s", 32), "ASHLAR_KEYRING_FILE=" + keyringFile(t, newKeyLine(t, "a")),
	} {
		c, err := testVolume(t.TempDir()).start(t, variable, "ASHLAR_GATEWAY_CONFIG=[[accounts]]\nid = \"a\"\nkeys = [{access-key = \"KEY\", secret-key = \""+testPassword+"\"}]")
		check(t, err)
		testVolume(filepath.Dir(c.ConfigDir)).checkSealed(t)
		secret, err := textfile.Secret(c.gateway.RecoverySecretFile)
		if err != nil || len(secret) != 64 || !c.gateway.KeepsKeyringOnDisks() { // `ashlar keyring add` may run at any time
			t.Errorf("%s: %+v, %v", variable, c.gateway, err)
		}
	}
}

func TestSecretThatChangesSealsNothing(t *testing.T) {
	secret := func(letter string) string { return secretVariable + "=" + strings.Repeat(letter, 32) }
	v, ring := asOfVersion6(t, "")
	for i, step := range []struct {
		hostname, letter string
		sealed           bool
	}{{"1", "a", false}, {"1", "a", false}, {"2", "b", false}, {"2", "b", false}, {"3", "b", true}, {"2", "b", true}} {
		c, err := v.startWith(t, func(c *container) { c.env.hostname = step.hostname }, secret(step.letter))
		check(t, err)
		stored := v.files(t)[c.gateway.KeyringFile]
		if got, err := secrets.Open(stored); string(got) != ring || secrets.IsSealed(stored) != step.sealed || (c.gateway.RecoverySecretFile != "") != step.sealed {
			t.Errorf("step %d: %v, the recovery secret is %q, and the file has %s", i, err, c.gateway.RecoverySecretFile, stored)
		}
	}

	confirmed, _ := asOfVersion6(t, "")
	confirmed.run(t, secret("a"), previousVariable+"="+strings.Repeat("a", 32))
	confirmed.run(t, secret("a"))
	confirmed.checkSealed(t)

	beside, _ := asOfVersion6(t, "")
	for _, letter := range []string{"a", "b"} {
		beside.run(t, secret(letter), kmsVariable+"="+kmsValue("one"))
		beside.checkSealed(t)
	}
}

func TestExportOpensNeitherTheVolumeNorTheDisks(t *testing.T) {
	for _, variable := range []string{kmsVariable + "=" + kmsValue("one"), secretVariable + "=" + strings.Repeat("s", 32)} {
		v := testVolume(t.TempDir())
		exported, _ := secrets.InKeyring([]byte(v.run(t, variable)), "")
		ofDisks, err := textfile.Secret(secrets.InMemory + recoverySecretName)
		check(t, err)
		stored := v.files(t)[string(v)+"/config/keyring"]
		if len(exported) == 0 || !secrets.IsSealed(stored) || slices.ContainsFunc(exported, func(k secrets.Key) bool { return k.Seals(stored) || recoverySecret(k) == ofDisks }) {
			t.Errorf("%s: one of the %d keys of the keyring opens it", variable, len(exported))
		}
	}
}

func TestTokenInTheAddressOfAWebhookIsSealed(t *testing.T) {
	v := testVolume(t.TempDir())
	c, err := v.start(t, kmsVariable+"="+kmsValue("one"), "MINIO_NOTIFY_WEBHOOK_ENABLE=on", "MINIO_NOTIFY_WEBHOOK_ENDPOINT=http://127.0.0.1:1/?token="+testPassword)
	check(t, err)
	if len(c.gateway.Notify) != 1 {
		t.Errorf("the targets are %+v", c.gateway.Notify)
	}
	v.checkSealed(t)
}

func TestAlertsFollowTheKey(t *testing.T) {
	v, _ := asOfVersion6(t, "")
	const settings = `{"settings":{"mail-password":"` + testPassword + `"}}`
	dir := string(v) + "/state/placement/"
	for name, text := range map[string]string{"alerts.json": settings, ".new-alerts.json-1": settings, "alerts-sent.json": "-----BEGIN ASHLAR SEALED FILE"} {
		check(t, os.WriteFile(dir+name, []byte(text), 0o600))
	}
	v.run(t, kmsVariable+"="+kmsValue("a"))
	v.checkSealed(t)
	v.run(t, previousVariable+"="+kmsValue("a"))
	if text, err := secrets.ReadFile(dir + "alerts.json"); string(text) != settings || v.filesWith(t, testPassword) != nil {
		t.Errorf("without a key: %q, %v", text, err)
	}
}

func TestCheckAgreesWithTheStart(t *testing.T) {
	v, ring := asOfVersion6(t, "")
	checked := func(variables ...string) (warnings []string, err error) {
		check(t, secrets.Use(secrets.Keys{}))
		o := &Container{MinIOArgs: []string{"server", string(v)}, Environ: append(variables, "MINIO_ROOT_USER=admin", "MINIO_ROOT_PASSWORD="+testPassword)}
		found, err := o.Check()
		if !found.HasStore || found.OfVersion6 != setup.Exists(string(v)+"/config/root.secret") {
			t.Errorf("%+v, %v", found, err)
		}
		return found.Warnings, err
	}
	both := []string{secretVariable + "=" + strings.Repeat("s", 32), kmsVariable + "=" + kmsValue("a")}
	if warnings, err := checked(both...); err != nil || !strings.Contains(strings.Join(warnings, ""), "seals the keyring with "+kmsVariable) {
		t.Errorf("with an unproven secret: %q, %v", warnings, err)
	}
	v.run(t, both...)
	if warnings, err := checked("ASHLAR_KEYRING_FILE=" + keyringFile(t, ring)); err != nil || len(warnings) != 1 {
		t.Errorf("with an export in place of the key: %q, %v", warnings, err)
	}
	if _, err := checked(); err == nil {
		t.Error("the key is not needed")
	}
}

package secrets

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

var (
	first  = Key{From: "FIRST", Secret: bytes.Repeat([]byte{1}, 32)}
	second = Key{From: "SECOND", Secret: bytes.Repeat([]byte{2}, 32)}
)

func use(t *testing.T, current *Key, all ...Key) {
	t.Helper()
	if err := Use(Keys{Current: current, All: all}); err != nil {
		t.Fatal(err)
	}
}

// version1 has the content "secret", sealed with first.
const version1 = `-----BEGIN ASHLAR SEALED FILE-----
Key-From: FIRST
Key-Id: 0fc38154
Version: 1

3aKPzk1TiA/lp/qzS5cP6maWrvkP5hkx44p9prukzOvvIg==
-----END ASHLAR SEALED FILE-----
`

func TestOnlyItsKeyOpensAFile(t *testing.T) {
	use(t, &second, second, first)
	if content, err := Open([]byte(version1)); string(content) != "secret" || IsCurrent([]byte(version1)) {
		t.Fatalf("%q, %v\n%s", content, err, first.Seal([]byte("secret")))
	}
	stored, err := Seal("", []byte("secret"))
	if err != nil || !IsCurrent(stored) || bytes.Contains(stored, []byte("secret")) || IsCurrent([]byte("secret")) {
		t.Errorf("%s, %v", stored, err)
	}
	flipped := bytes.Clone(stored)
	flipped[bytes.Index(stored, []byte("\n\n"))+5] ^= 1
	for _, damaged := range [][]byte{flipped, stored[:len(stored)/2], append(bytes.Clone(stored), "sse-s3 new KEY\n"...)} {
		if _, err := Open(damaged); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: %v", damaged, err)
		}
	}
	if _, err := Open([]byte(strings.Replace(version1, "Version: 1", "Version: 2", 1))); err == nil {
		t.Error("an unknown version opens")
	}
	use(t, nil, first)
	_, err = Open(stored)
	if missing, ok := errors.AsType[*KeyError](err); !ok || missing.From != "SECOND" {
		t.Errorf("without the key: %v", err)
	}
}

func TestCommandGetsSecretsFromTheServer(t *testing.T) {
	const variable, name = "SECRETS_TEST_FILE", "of-the-test"
	if file := os.Getenv(variable); file != "" {
		path, _ := Path(name)
		secret, _ := os.ReadFile(path)
		content, _ := ReadFile(file)
		replaced, _ := Seal(file, content)
		elsewhere, _ := Seal(file+".new", content)
		created, _ := Seal(filepath.Join(filepath.Dir(file), "config", "new"), content)
		fmt.Println(string(secret), string(content), IsSealed(replaced), IsSealed(elsewhere), first.Seals(created))
		return
	}
	if _, err := Path(name + "-2"); !errors.Is(err, fs.ErrPermission) {
		t.Errorf("a secret that nobody holds: %v", err)
	}
	file := filepath.Join(t.TempDir(), "sealed")
	keys := Keys{Current: &first, All: []Key{first}, Dir: filepath.Join(filepath.Dir(file), "config")}
	if err := errors.Join(os.Mkdir(keys.Dir, 0o700), Use(keys), Hold(name, []byte("replaced")), Hold(name, []byte("held")), os.WriteFile(file, []byte(version1), 0o600)); err != nil {
		t.Fatal(err)
	}
	if content, err := os.ReadFile(PlainPath(file)); string(content) != "secret" {
		t.Errorf("a library reads %q, %v", content, err)
	}
	command := exec.Command(os.Args[0], "-test.run="+t.Name())
	command.Env = []string{variable + "=" + file}
	if out, err := command.Output(); err != nil || !strings.HasPrefix(string(out), "held secret true false true\n") {
		t.Errorf("%s, %v", out, err)
	}
}

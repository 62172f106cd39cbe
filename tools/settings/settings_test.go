package settings

import (
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"unicode/utf16"

	"ashlar/daemon"
	"ashlar/placement"
	"ashlar/s3gw"
	"ashlar/tools/internal/config/fileaccess"
)

const host = "name = 'a1'\nzone = 'a'\ndir = '/d'\nlisten = '10.0.0.1:1'\nlisten-rpc = '10.0.0.1:2'\nplacement = ['p:1']\ndisks = ['auto']\n"

func write(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// checkWaived is Check for a file that needs no certificate and no encryption key, unless its text
// is about those. The lines that say so are not counted in the messages.
func checkWaived(t *testing.T, name, text string) (service string, remarks []string, err error) {
	t.Helper()
	tls, keys := "tls-mode = 'off'", ""
	if strings.Contains(text, "tls-dir") || strings.Contains(text, "tls-mode") {
		tls = ""
	}
	if strings.HasPrefix(name, "g") && !strings.Contains(text, "default-encryption") {
		keys = "default-encryption = 'none'"
	}
	renumber := func(message string) string {
		return regexp.MustCompile(`line \d+`).ReplaceAllStringFunc(message, func(line string) string {
			n, _ := strconv.Atoi(strings.TrimPrefix(line, "line "))
			return "line " + strconv.Itoa(n-2)
		})
	}
	service, remarks, err = Check(write(t, name, tls+"\n"+keys+"\n"+text))
	for i := range remarks {
		remarks[i] = renumber(remarks[i])
	}
	if err != nil {
		err = errors.New(renumber(err.Error()))
	}
	return service, remarks, err
}

func inUTF16(text string, order binary.AppendByteOrder) string {
	var b []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		b = order.AppendUint16(b, unit)
	}
	return string(b)
}

// TestFilesAsEditorsSaveThem: all of these are the same file.
func TestFilesAsEditorsSaveThem(t *testing.T) {
	var want daemon.Config
	if _, err := Read(write(t, "daemon.toml", host), &want); err != nil {
		t.Fatal(err)
	}
	const mark = "\uFEFF"
	for name, text := range map[string]string{
		"byte-order mark":       mark + host,
		"UTF-16LE":              inUTF16(mark+host, binary.LittleEndian),
		"UTF-16BE":              inUTF16(mark+host, binary.BigEndian),
		"CRLF":                  strings.ReplaceAll(host, "\n", "\r\n"),
		"CR":                    strings.ReplaceAll(host, "\n", "\r"),
		"tabs":                  "\t" + strings.ReplaceAll(strings.ReplaceAll(host, " = ", "\t=\t"), "\n", "\t\n"),
		"no newline at the end": strings.TrimSpace(host),
	} {
		var got daemon.Config
		if _, err := Read(write(t, "daemon.toml", text), &got); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
	}
}

// TestMistakesAreNamed: with the line, and with what is wanted. None of the messages has
// any of the secrets.
func TestMistakesAreNamed(t *testing.T) {
	const hidden = "Tr0ub4dor"
	for _, c := range []struct{ service, text, line, says string }{
		{"daemon", "name = 'a1'\nrak = '" + hidden + "'", "2", "unknown key rak: did you mean rack?"},
		{"daemon", "listen_rpc = 'x'", "1", "did you mean listen-rpc?"},
		{"daemon", "groups = 5", "1", "unknown key groups"},
		{"daemon", "peers = 5", "1", "it is one of placement.toml"},
		{"daemon", hidden + "/ssecretsecretsecretsecretsecret = 5", "1", "KEY = VALUE"},
		{"daemon", "'" + hidden + "/ssecretsecret' = 5", "1", "unknown key on this line"},
		{"daemon", "writers = \"two\"", "1", `writers = "two": want a whole number`},
		{"daemon", "buffer-bytes = '512 apples'", "1", "want a number of bytes"},
		{"daemon", "trash-grace = '15'", "1", `trash-grace = '15': want a quoted duration`},
		{"daemon", "name = 5", "1", "name = 5: want a quoted string"},
		{"daemon", "name = a1", "1", "name: a string needs quotes"},
		{"daemon", "\nname = 'a1", "2", "name has no end: a quote or bracket is missing"},
		{"daemon", "name = 'a1'\nname = 'a2'", "2", "name is there twice"},
		{"daemon", "name = “a1”", "1", "“ is a typographic quote"},
		{"daemon", "name\u00a0= 'a1'", "1", "U+00A0 is no space"},
		{"daemon", "# M\xfcnchen\nname = 'a1'", "1", "not in UTF-8"},
		{"daemon", "disks = '/dev/sdb'", "1", `disks = '/dev/sdb': want a list`},
		{"daemon", "claim-blank = 'yes'", "1", "want true or false"},
		{"daemon", "dir = \"C:\\ashlar\"", "1", "begins an escape"},
		{"daemon", "```toml\nname = 'a1'\n```", "1", "copied page"},
		{"placement", "groups = 4096", "1", "it belongs below [new-cluster]"},
		{"placement", "[new-cluster]\ndir = '/x'", "2", "dir belongs above the first [table]"},
		{"placement", "[new-cluster]\nlarge = 8", "2", `large: code "8": want k+m`},
		{"placement", "[new-cluster]\nlarge = '8x4'", "2", `want a code in quotes`},
		{"gateway", "root-secret = '" + hidden + "'", "1", "did you mean root-secret-file?"},
		{"gateway", "[[accounts]]\nid = 'a'\nkeys = [{access-key = 'k', secret-key = 4711" + "}]", "3", "want a quoted string"},
		{"gateway", "[[accounts]]\nid = 'a'\n[[accounts.keys]]\nsecret-kye = '" + hidden + "'", "4", "did you mean secret-key?"},
		{"gateway", "[[accounts]]\nid = 'a'\n[[accounts.keys]]\nsecret-key = " + hidden, "4", "quotes"},
		{"gateway", "[[accounts]]\nid = 'a'\n[[accounts.keys]]\nsecret-key = '" + hidden, "4", "has no end"},
		{"gateway", "[[accounts]]\nid = 'a'\n[[accounts.keys]]\nsecret-key = '" + hidden + "' x", "4", "one value"},
		{"gateway", "trusted-proxies = [\n'10.0.0.1',\n'proxy']", "3", `"proxy" is no proxy's address`},
	} {
		cfg := map[string]any{"daemon": &daemon.Config{}, "placement": &placement.Config{}, "gateway": &s3gw.Config{}}[c.service]
		path := write(t, c.service+".toml", c.text)
		_, err := Read(path, cfg)
		if err == nil || !strings.HasPrefix(err.Error(), path+", line "+c.line+": ") || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%q:\n got %v\nwant line %s: %s", c.text, err, c.line, c.says)
		}
		if err != nil && (strings.Contains(err.Error(), hidden) || strings.Contains(err.Error(), "4711")) {
			t.Errorf("%q: the secret is in %q", c.text, err)
		}
	}
}

func TestAllUnknownKeysAreNamedAtOnce(t *testing.T) {
	_, err := Read(write(t, "daemon.toml", "nmae = 'a1'\nzone = 'a'\nrakc = 'r'"), &daemon.Config{})
	if err == nil || !strings.Contains(err.Error(), "line 1: unknown key nmae: did you mean name?") || !strings.Contains(err.Error(), "line 3: unknown key rakc") {
		t.Error(err)
	}
}

// TestCheckRejectsWhatTheServiceWould names the line of a value that the service rejects.
func TestCheckRejectsWhatTheServiceWould(t *testing.T) {
	const member = "name = 'p1'\ndir = '/nonexistent/p1'\ncluster = 'c'\npeers.p1 = 'http://127.0.0.1:1'\nrpc.p1 = '127.0.0.1:2'\n"
	const gateway = "listen = '127.0.0.1:1'\nplacement = ['p:1']\n"
	secret := write(t, "secret", "correct horse battery staple")
	for _, c := range []struct{ file, text, service, says string }{
		{"daemon.toml", host, "daemon", ""},
		{"a1.toml", host, "daemon", ""},
		{"daemon.toml", strings.Replace(host, "10.0.0.1:2", "0.0.0.0:2", 1), "daemon", `, line 5: listen-rpc = "0.0.0.0:2": name the address`},
		{"daemon.toml", host + "orphan-grace = '1s'", "daemon", ", line 8: orphan-grace = 1s: want at least"},
		{"placement.toml", member, "placement", ""},
		{"p1.toml", member, "placement", ""},
		{"placement.toml", strings.Replace(member, "rpc.p1", "rpc.p2", 1), "placement", `rpc has no "p1"`},
		{"placement.toml", strings.Replace(member, "dir = '/nonexistent/p1'\n", "", 1), "placement", "placement.toml: dir is missing"},
		{"placement.toml", "name = 'p1'\ncluster = 'c'\n[peers]\np1 = 'http://127.0.0.1:1'\n[rpc]\np1 = '127.0.0.1:2'\ndir = '/nonexistent/p1'", "placement",
			", line 7: dir stands below a [table]"},
		{"placement.toml", member + "new-cluster.groups = 5", "placement", "groups = 5: want a power of two"},
		{"gateway.toml", gateway, "gateway", ""},
		{"g1.toml", gateway, "gateway", ""},
		{"gateway.toml", gateway + "answers = 'gcs'", "gateway", ", line 3: answers: want aws, rgw or minio"},
		{"gateway.toml", gateway + "tls-listen = ':2'", "gateway", "go together"},
		{"gateway.toml", gateway + "console = '127.0.0.1:9002'", "gateway", ""},
		{"gateway.toml", gateway + "console = ':9002'", "gateway", ", line 3: console: other machines can reach this address"},
		{"gateway.toml", gateway + "console = '9002'", "gateway", "such as 127.0.0.1:9002"},
		{"gateway.toml", gateway + "tls-dir = '/nonexistent/tls'", "gateway", ", line 3: the gateway service does not start without a certificate, and /nonexistent/tls has none"},
		{"daemon.toml", host + "tls-dir = '/nonexistent/tls'", "daemon", "ashlar cert token --role storage"},
		{"placement.toml", "tls-dir = '/nonexistent/tls'\ntls-mode = 'maybe'\n" + member, "placement", "want require, prefer or off"},
		{"gateway.toml", gateway + "tls-mode = 'off'\ntls-dir = '/d'", "gateway", `line 3: tls-mode = "off" contradicts tls-dir`},
		{"gateway.toml", gateway + "keyring-file = '/nonexistent/k'", "gateway", "run `ashlar keyring add --keyring /nonexistent/k`"},
		{"gateway.toml", gateway + "root-secret-file = '/nonexistent/s'", "gateway", ", line 3: root-secret-file: open /nonexistent/s"},
		{"gateway.toml", gateway + "root-secret-file = '" + secret + "'", "gateway", "no root key"},
		{"gateway.toml", gateway + "[rates]\nuser = {requests-per-second = -1}", "gateway", ", line 3: rates: user: a rate is a number above 0"},
		{"gateway.toml", gateway + "rates.users.bob = {requests-per-second = 1}\nanswers = 'gcs'", "gateway", ", line 3: rates: users.\"bob\": name a user by its ARN"},
		{"gateway.toml", gateway + "rates.users.bob = {requests-per-second = 1}\nanswers = 'gcs'", "gateway", ", line 4: answers"},
		{"gateway.toml", gateway + "domains = ['s3.example.org']\nwebsite-domains = ['S3.example.org.']", "gateway", ", line 4: S3.example.org. is among domains and website-domains"},
		{"gateway.toml", gateway + "default-encryption = 'AES256'", "gateway", ", line 3: default-encryption: there is no key for AES256"},
		{"gateway.toml", gateway + "[[notify]]\nname = 'x'\nkind = 'webhook'\naddress = 'http://127.0.0.1:1'\ntoken-file = '/nonexistent/t'", "gateway", "open /nonexistent/t"},
		{"gateway.toml", gateway + strings.Repeat("[[notify]]\nname = 'x'\nkind = 'webhook'\naddress = 'http://127.0.0.1:1'\n", 2), "gateway", "x is declared twice"},
		{"gateway.toml", gateway + "[[accounts]]\nid = 'a b'", "gateway", ", line 3: accounts: "},
		{"gateway.toml", gateway + "[vault]\naddress = 'http://vault.example:8200'", "gateway", ", line 3: vault: "},
		{"gateway.toml", gateway + "metrics-listen = '9100'", "gateway", `, line 3: metrics-listen = "9100": want HOST:PORT`},
		{"gateway.toml", gateway + "metrics-listen = ':1'", "gateway", ", line 3: metrics-listen = \":1\": the port is that of listen"},
		{"daemon.toml", host + "metrics = '10.0.0.1:2'", "daemon", "the port is that of listen-rpc"},
		{"daemon.toml", host + "metrics = '127.0.0.1:2'", "daemon", ""},
		{"daemon.toml", host + "engine = 'fast'", "daemon", ", line 8: engine: "},
		{"placement.toml", member + "metrics = ':2'", "placement", "the port is that of rpc"},
		{"placement.toml", member + "new-cluster.groups = 1048576", "placement", "a map that is too large"},
	} {
		service, _, err := checkWaived(t, c.file, c.text)
		if service != c.service || (err == nil) != (c.says == "") || err != nil && !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s %q: %s, %v\nwant %s, %s", c.file, c.text, service, err, c.service, c.says)
		}
	}
}

func TestDefaultOfTLSDir(t *testing.T) {
	for _, c := range []struct {
		cfg        any
		text, want string
	}{
		{&placement.Config{}, "dir = '/p'", "/p/tls"},
		{&daemon.Config{}, "dir = '/d'\ntls-mode = 'prefer'", "/d/tls"},
		{&daemon.Config{}, "dir = '/d'\ntls-dir = '/own'", "/own"},
		{&daemon.Config{}, "dir = '/d'\ntls-mode = 'off'", ""},
		{&s3gw.Config{}, "", "/var/lib/ashlar/gateway/tls"},
	} {
		if _, err := Read(write(t, "file.toml", c.text), c.cfg); err != nil || *internalTLSOf(c.cfg).dir != c.want {
			t.Errorf("%q: %q, %v; want %q", c.text, *internalTLSOf(c.cfg).dir, err, c.want)
		}
	}
}

func TestWhatHasNoEffectIsSaid(t *testing.T) {
	t.Setenv("ASHLAR_ACCESS_KEY", "of the service")
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "state"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	member := "name = 'p1'\ndir = '" + dir + "'\ncluster = 'c'\npeers.p1 = 'http://127.0.0.1:1'\nrpc.p1 = '127.0.0.1:2'\n[new-cluster]\nlarge = '4+2'"
	const gateway = "listen = '127.0.0.1:1'\nplacement = ['p:1']\n"
	short := write(t, "short", "hunter2\n")
	open := write(t, "open", "correct horse battery staple")
	if err := os.Chmod(open, 0o644); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ file, text, says string }{
		{"placement.toml", member, "line 6: new-cluster has no effect on a cluster that is formed"},
		{"placement.toml", strings.NewReplacer(dir, "/nonexistent/p1", "4+2", "8+4").Replace(member), "line 6: new-cluster forms a cluster that may reject PUTs while one host is offline: 8+4 needs 10 disks that are up, and 8 are left"},
		{"daemon.toml", host + "trash-grace = 15", "line 8: trash-grace is counted in nanoseconds"},
		{"gateway.toml", gateway + "notify-queue-max = 5", "line 3: notify-queue-max has no effect without [[notify]]"},
		{"daemon.toml", strings.Replace(host, "auto", "/nonexistent/ata-*", 1), "line 7: this machine has no device /nonexistent/ata-*"},
		{"daemon.toml", strings.Replace(host, "auto", "/nonexistent/sdb", 1), "line 7: this machine has no device /nonexistent/sdb"},
		{"daemon.toml", host + "buffer-bytes = 1000000", "line 8: buffer-bytes is too small for stripes of 16 MiB: uploads can get shorter stripes"},
		{"daemon.toml", strings.Replace(host, "p:1", "10.0.0.1", 1), "line 6: nobody is reached at \"10.0.0.1\""},
		{"gateway.toml", gateway + "[vault]\naddress = 'http://127.0.0.1:1'\nsse-s3-key = 'k'\ntoken-file = '/nonexistent/t'", "line 6: token-file names a file that is of no use yet"},
		{"gateway.toml", gateway + "keyring-file = '" + write(t, "keyring", "# none\n") + "'", "line 3: keyring-file names a file without any key"},
		{"gateway.toml", gateway + "root-access-key = 'k'", "line 3: root-access-key has no effect without root-secret-file"},
		{"gateway.toml", gateway + "root-access-key = 'k'\nroot-secret-file = '" + short + "'", "line 4: root-secret-file names a secret of less than 16"},
		{"gateway.toml", gateway + "root-access-key = 'k'\nroot-secret-file = '" + open + "'", "line 4: root-secret-file names a file that everybody may read"},
	} {
		_, remarks, err := checkWaived(t, c.file, c.text)
		if err != nil || len(remarks) != 1 || !strings.HasPrefix(remarks[0], c.says) {
			t.Errorf("%q: %q, %v; want %s", c.text, remarks, err, c.says)
		}
	}
}

// TestSecretsAsEditorsSaveThem: whatever is wrong with a secret is said without it.
func TestSecretsAsEditorsSaveThem(t *testing.T) {
	const long = "correct horse battery staple"
	for content, says := range map[string]string{
		"\uFEFF" + long + "\r\n": "", inUTF16("\uFEFF"+long, binary.LittleEndian): "",
		"\uFEFFhunter2": "less than 16", long + "\n# of the cluster": "several lines",
	} {
		_, remarks, err := checkWaived(t, "gateway.toml", "listen = ':1'\nplacement = ['p:1']\nroot-access-key = 'k'\nroot-secret-file = '"+write(t, "secret", content)+"'")
		if said := strings.Join(remarks, "\n"); err != nil || (said == "") != (says == "") || !strings.Contains(said, says) || strings.Contains(said, "hunter2") {
			t.Errorf("%q: %q, %v; want %q", content, said, err, says)
		}
	}
}

func TestUTF16WithoutAMarkIsRejected(t *testing.T) {
	for _, order := range []binary.AppendByteOrder{binary.LittleEndian, binary.BigEndian} {
		_, err := Read(write(t, "daemon.toml", inUTF16(host, order)), new(daemon.Config))
		if err == nil || !strings.Contains(err.Error(), "without a byte-order mark") {
			t.Errorf("%v: %v", order, err)
		}
	}
}

func TestWhoMayReadAFile(t *testing.T) {
	path := write(t, "secret", "x")
	me, group := strconv.Itoa(os.Getuid()), strconv.Itoa(os.Getgid())
	for _, c := range []struct {
		mode   os.FileMode
		uid    string
		groups []string
		may    bool
	}{
		{0o600, me, nil, true},
		{0o600, "4711", []string{group}, false},
		{0o640, "4711", []string{"5", group}, true},
		{0o640, "4711", []string{"5"}, false},
		{0o644, "4711", nil, true},
	} {
		if err := os.Chmod(path, c.mode); err != nil {
			t.Fatal(err)
		}
		info, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		if got := (fileaccess.Account{UID: c.uid, Groups: c.groups}).May(info); got != c.may {
			t.Errorf("%+v: %v", c, got)
		}
	}
}

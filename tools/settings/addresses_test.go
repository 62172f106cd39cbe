package settings

import (
	"strings"
	"testing"

	"ashlar/s3gw"
	"ashlar/s3gw/iam"
)

// A file that is missing or empty may yet be written, so it is no wrong value, and must not hide one.
func TestWrongValuesInTheTablesOfAGateway(t *testing.T) {
	const (
		gateway = "listen = '127.0.0.1:1'\nplacement = ['p:1']\n"
		target  = "[[notify]]\nname = 'n'\ntopic = 't'\n"
		webhook = target + "kind = 'webhook'\ntoken-file = 'FILE'\n"
		broker  = target + "address = 'b:1'\nuser = 'u'\npassword-file = 'FILE'\nca-file = 'FILE'\n"
		remote  = "[[replication]]\nname = 'r'\nendpoint = 'https://r'\naccess-key = 'k'\nsecret-file = 'FILE'\nca-file = 'FILE'\n"
		vault   = "[vault]\naddress = 'https://v'\ntoken-file = 'FILE'\nca-file = 'FILE'\n"
		encrypt = "default-encryption = 'AES256'\n"
		root    = "root-access-key = 'k'\nroot-secret-file = 'FILE'\n"
		account = "[[accounts]]\nid = '" + iam.RootID + "'\n"
	)
	for _, c := range []struct {
		text  string
		wrong bool
	}{
		{webhook + "address = 'https://w'\n", false},
		{webhook + "address = 'http://w'\n", true},
		{strings.Repeat(webhook+"address = 'https://w'\n", 2), true},
		{broker + "kind = 'pigeon'", true},
		{broker + "kind = 'kafka'", false},
		{broker + "kind = 'kafka'\nsasl = 'other'", true},
		{broker + "kind = 'nats'", false},
		{broker + "kind = 'nats'\ntoken-file = 'FILE'", true},
		{broker + "kind = 'redis'\nformat = 'access'", false},
		{broker + "kind = 'redis'\nformat = 'access'\ntoken-file = 'FILE'", true},
		{remote, false},
		{remote + "requests = -1", true},
		{remote + remote, true},
		{vault + "sse-s3-key = 'k'", false},
		{vault + "sse-s3-key = 'a/b'", true},
		{encrypt + "keyring-file = 'FILE'", false},
		{encrypt + "keyring-file = 'FILE'\n" + vault + "sse-s3-key = 'k'", false},
		{encrypt + "keyring-file = 'FILE'\n" + vault + "kms-keys = ['k']", true},
		{encrypt, true},
		{"[[accounts]]\nid = 'a'", false},
		{"[[accounts]]\nid = 'a b'", true},
		{"", false}, // the root key may be in an EnvironmentFile= of the unit
		{"root-access-key = 'k'", false},
		{"root-secret-file = 'FILE'", true},
		{root, false},
		{root + account, true},
		{root + account + "keys = [{access-key = 'k', secret-key = 's'}]", false},
	} {
		for _, file := range []string{t.TempDir() + "/missing", write(t, "empty", "")} {
			var cfg s3gw.Config
			if _, err := Read(write(t, "gateway.toml", gateway+strings.ReplaceAll(c.text, "FILE", file)), &cfg); err != nil {
				t.Fatal(err)
			}
			if got := HasWrongValue(&cfg); got != c.wrong {
				t.Errorf("%q with %s: %t, %v", c.text, file, got, cfg.CheckValues())
			}
		}
	}
}

package textfile

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"
)

func inUTF16(text string, order binary.AppendByteOrder) string {
	var b []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		b = order.AppendUint16(b, unit)
	}
	return string(b)
}

func write(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// TestASecretIsTheTextThatWasMeant however an editor or a shell saved it.
func TestASecretIsTheTextThatWasMeant(t *testing.T) {
	const want = "Pässe/+=9"
	for name, text := range map[string]string{
		"as it is":                  want,
		"LF":                        want + "\n",
		"CRLF":                      want + "\r\n",
		"CR":                        want + "\r",
		"space and an empty line":   " " + want + "\t\n\n",
		"byte-order mark":           "\uFEFF" + want + "\r\n",
		"UTF-16LE, as PowerShell >": inUTF16("\uFEFF"+want+"\r\n", binary.LittleEndian),
		"UTF-16BE":                  inUTF16("\uFEFF"+want+"\r\n", binary.BigEndian),
	} {
		if got, err := Secret(write(t, text)); err != nil || got != want {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}

func TestASecretInAnotherEncodingKeepsItsBytes(t *testing.T) {
	for _, want := range []string{"P\xe4sse", "P\uFFFDsse", "P"} {
		if got, err := Secret(write(t, want)); err != nil || got != want {
			t.Errorf("%q: %q, %v", want, got, err)
		}
	}
}

func TestWhatIsNoSecretIsRejected(t *testing.T) {
	for text, says := range map[string]string{
		"":                      "is empty",
		"\uFEFF\r\n":            "is empty",
		"hunter2\x00no":         "save it as UTF-8",
		"\xff\xfeh":             "save it as UTF-8",
		"\xff\xfeh\x00\x00\xd8": "save it as UTF-8", // half of a surrogate pair

		inUTF16("hunter2\r\n", binary.LittleEndian): "UTF-16 without a byte-order mark",
		inUTF16("hunter2", binary.BigEndian):        "UTF-16 without a byte-order mark",
		inUTF16("密码1", binary.LittleEndian):         "UTF-16 without a byte-order mark",
	} {
		path := write(t, text)
		_, err := Secret(path)
		if err == nil || !strings.Contains(err.Error(), path) || !strings.Contains(err.Error(), says) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: %v, want %s", text, err, says)
		}
	}
}

func TestCredentials(t *testing.T) {
	t.Setenv("CREDENTIALS_DIRECTORY", "")
	if _, err := Read("credential:secret"); !errors.Is(err, fs.ErrPermission) || !strings.Contains(err.Error(), "LoadCredential") {
		t.Errorf("outside the service: %v", err)
	}
	t.Setenv("CREDENTIALS_DIRECTORY", filepath.Dir(write(t, "hunter2")))
	for _, name := range []string{"credential:secret", "credential:../../secret"} {
		if got, err := Secret(name); err != nil || got != "hunter2" {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}

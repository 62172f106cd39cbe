package setup

import (
	"bytes"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"time"

	"ashlar"
	"ashlar/s3gw/textfile"
)

// EditConfig changes a service's file, and keeps its mode.
func (r *Installer) EditConfig(s Service, change func(text []byte) []byte) error {
	path := r.ConfigPath(s.Name + ".toml")
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	text, err := textfile.Read(path)
	if err != nil {
		return err
	}
	if err := ashlar.WriteFile(path, change(text), 0o600); err != nil {
		return err
	}
	return r.Give(path, "", s.user, info.Mode().Perm())
}

var firstTable = regexp.MustCompile(`(?m)^[ \t]*\[`)

// tomlValue matches a list, which may have several lines, or else the rest of the line.
const tomlValue = `(?:\[(?:"[^"\n]*"|'[^'\n]*'|#.*|[^\]"'#])*\]|.*)`

func setKey(text []byte, key, value string) []byte { return SetValue(text, key, strconv.Quote(value)) }

// setKeys sets the keys whose value is not empty.
func setKeys(text []byte, values map[string]string) []byte {
	for key, value := range values {
		if value != "" {
			text = setKey(text, key, value)
		}
	}
	return text
}

// SetValue sets a top-level key, in place of its line or its commented line if there is one.
func SetValue(text []byte, key, value string) []byte {
	line, top := key+" = "+value, text
	if at := firstTable.FindIndex(text); at != nil {
		top = text[:at[0]]
	}
	for _, start := range []string{`(?m)^[ \t]*`, `(?m)^#`} {
		if at := regexp.MustCompile(start + key + `[ \t]*=[ \t]*` + tomlValue).FindIndex(top); at != nil {
			return fmt.Appendf(nil, "%s%s%s", text[:at[0]], line, text[at[1]:])
		}
	}
	return fmt.Appendf(nil, "%s\n%s", line, text)
}

// SetAside renames a file, unless it is missing or has the wanted text.
func (r *Installer) SetAside(path string, wanted []byte) error {
	if old, err := os.ReadFile(path); !Exists(path) || err == nil && bytes.Equal(old, wanted) {
		return nil
	}
	kept := path + ".before-" + Timestamp()
	r.Say("Kept the previous %s as %s.", path, kept)
	return ashlar.RenameFile(path, kept)
}

// Timestamp returns the time for the name of a file that is set aside.
func Timestamp() string { return time.Now().UTC().Format("20060102T150405.000") }

// tlsOff matches the line that keeps a service from using its certificate.
var tlsOff = regexp.MustCompile(`(?m)^[ \t]*tls-mode[ \t]*=[ \t]*["']off["'].*\n?`)

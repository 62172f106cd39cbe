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

// edit changes a service's file, and keeps its mode.
func (r *run) edit(s service, change func(text []byte) []byte) error {
	path := r.config(s.name + ".toml")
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

func setKey(text []byte, key, value string) []byte { return setValue(text, key, strconv.Quote(value)) }

// setKeys sets the keys whose value is not empty.
func setKeys(text []byte, values map[string]string) []byte {
	for key, value := range values {
		if value != "" {
			text = setKey(text, key, value)
		}
	}
	return text
}

// setValue sets a top-level key, in place of its line or its commented line if there is one.
func setValue(text []byte, key, value string) []byte {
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

// setAside renames a file, unless it is missing or has the wanted text.
func (r *run) setAside(path string, wanted []byte) error {
	if old, err := os.ReadFile(path); !exists(path) || err == nil && bytes.Equal(old, wanted) {
		return nil
	}
	kept := path + ".before-" + timestamp()
	r.say("Kept the previous %s as %s.", path, kept)
	return ashlar.RenameFile(path, kept)
}

func timestamp() string { return time.Now().UTC().Format("20060102T150405.000") }

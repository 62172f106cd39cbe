package setup

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"io/fs"
	"os"
	"slices"
	"strings"
	"unicode"

	"github.com/pelletier/go-toml/v2"

	"ashlar"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/textfile"
	"ashlar/tools/settings"
)

// environment is the configuration of a container. Zero values were not set.
type environment struct {
	accessKey, secret string
	buckets           []string
	capacity          int64
	code              ashlar.Code
	gateway           map[string]any
}

func readEnvironment(getenv func(string) string) (e environment, err error) {
	e.accessKey, e.secret = getenv("ASHLAR_ACCESS_KEY"), getenv("ASHLAR_SECRET_KEY")
	if path := getenv("ASHLAR_SECRET_KEY_FILE"); path != "" {
		if e.secret != "" {
			return e, invalid("set ASHLAR_SECRET_KEY or ASHLAR_SECRET_KEY_FILE, not both")
		}
		if e.secret, err = textfile.Secret(path); err != nil {
			return e, invalid("ASHLAR_SECRET_KEY_FILE: %w", err)
		}
	}
	switch {
	case e.accessKey == "":
		return e, invalid("ASHLAR_ACCESS_KEY is not set: choose a name for the root key, such as ADMIN")
	case !validAccessKey.MatchString(e.accessKey):
		return e, invalid("ASHLAR_ACCESS_KEY: want 3 to 128 letters, digits, dots, dashes and underscores")
	case e.secret == "":
		return e, invalid("ASHLAR_SECRET_KEY is not set, and there is no default: create a secret with `openssl rand -hex 20`")
	case len(e.secret) < 8 || strings.ContainsFunc(e.secret, unicode.IsControl) || e.secret != strings.TrimSpace(e.secret):
		return e, invalid("ASHLAR_SECRET_KEY: want one line of at least 8 characters, without spaces at its ends")
	}
	e.buckets = strings.FieldsFunc(getenv("ASHLAR_BUCKETS"), func(r rune) bool { return r == ',' || unicode.IsSpace(r) })
	for _, name := range e.buckets {
		if _, err := s3.ParseBucket(name); err != nil {
			return e, invalid("ASHLAR_BUCKETS: %q is not a bucket name: want 3 to 63 lowercase letters, digits, dots and dashes", name)
		}
	}
	if text := getenv("ASHLAR_CAPACITY"); text != "" {
		if e.capacity, err = ashlar.ParseSize(text); err != nil {
			return e, invalid("ASHLAR_CAPACITY: %w", err)
		}
	}
	if text := getenv("ASHLAR_CODE"); text != "" {
		if e.code, err = ashlar.ParseCode(text); err != nil {
			return e, invalid("ASHLAR_CODE: %w", err)
		}
	}
	if err := toml.Unmarshal([]byte(getenv("ASHLAR_GATEWAY_CONFIG")), &e.gateway); err != nil {
		return e, invalid("ASHLAR_GATEWAY_CONFIG: want lines of gateway.toml, such as region = \"eu\": %w", err)
	}
	return e, nil
}

// followRootKey lets the environment decide, so that a restart changes the root key.
func (c *container) followRootKey() error {
	old, _ := textfile.Secret(c.config(secretFile)) // a lost file is written again
	if old == c.env.secret && c.record.RootAccessKey == c.env.accessKey {
		return nil
	}
	c.say("The root key in the environment has changed, and the previous one no longer works. Objects, users and their keys are not affected.")
	if err := ashlar.WriteFile(c.config(secretFile), []byte(c.env.secret+"\n"), 0o600); err != nil {
		return err
	}
	c.record.RootAccessKey = c.env.accessKey
	return c.save()
}

// gatewayText is setup's gateway.toml with the keys of the environment.
func (c *container) gatewayText() ([]byte, error) {
	// Docker kills a container ten seconds after SIGTERM.
	keys := map[string]any{"shutdown-delay": "0s", "shutdown-grace": "5s"}
	text, err := c.render(gatewayService)
	if err != nil {
		return nil, err
	}
	if err := toml.Unmarshal(text, &keys); err != nil {
		return nil, err
	}
	for key, value := range c.env.gateway {
		if _, taken := keys[key]; taken && !slices.Contains([]string{"listen", "shutdown-delay", "shutdown-grace"}, key) {
			return nil, invalid("ASHLAR_GATEWAY_CONFIG: remove %s, which the container sets", key)
		}
		keys[key] = value
	}
	text, err = toml.Marshal(keys)
	return append([]byte("# Written at every start of the container. Put changes into ASHLAR_GATEWAY_CONFIG.\n"), text...), err
}

// writeGateway replaces gateway.toml, unless that would discard an edit.
func (c *container) writeGateway() error {
	path, state := c.config("gateway.toml"), c.record.Container
	text, err := c.gatewayText()
	if err != nil {
		return err
	}
	old, err := os.ReadFile(path)
	if sum := sha256.Sum256(old); err == nil && state.Gateway != nil && !bytes.Equal(sum[:], state.Gateway) && !bytes.Equal(old, text) {
		return denied("%s was edited: put the changes into ASHLAR_GATEWAY_CONFIG, and delete the file", path)
	} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if !bytes.Equal(old, text) {
		if err := ashlar.WriteFile(path, text, 0o600); err != nil {
			return err
		}
	}
	if sum := sha256.Sum256(text); !bytes.Equal(sum[:], state.Gateway) {
		state.Gateway = sum[:]
		if err := c.save(); err != nil {
			return err
		}
	}
	if !exists(c.config(keyringFile)) {
		return denied("%s is missing, and objects cannot be read without it: restore it from your copy", c.config(keyringFile))
	}
	if _, _, err := settings.Check(path); err != nil {
		return invalid("%w\nThat file has the settings of ASHLAR_GATEWAY_CONFIG", err)
	}
	if _, err = settings.Read(path, &c.gateway); err == nil && c.gateway.Listen == "" {
		return invalid("ASHLAR_GATEWAY_CONFIG: the health check needs listen. \"127.0.0.1:9000\" keeps HTTP inside the container")
	}
	return err
}

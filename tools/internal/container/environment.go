package container

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"regexp"
	"strconv"
	"strings"
	"unicode"

	"github.com/pelletier/go-toml/v2"

	"ashlar"
	"ashlar/internal/secrets"
	"ashlar/placement/alert"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/textfile"
	"ashlar/tools/internal/minioimage/minioserver"
	"ashlar/tools/internal/provision"
	"ashlar/tools/internal/setup"
)

// environment is the configuration of a container. Zero values were not set.
type environment struct {
	accessKey, secret string
	hostname          string
	minio             *minioserver.Settings
	buckets           []minioserver.Bucket
	acceptNoFlush     bool
	acceptErasure     []string
	capacity          int64
	code              ashlar.Code // of a single container
	keyring           *givenKeyring
	supplied          secrets.Keys
	files             []string // that variables name
	provision         *provision.File
	provisionErr      error // why ASHLAR_PROVISION_FILE cannot be loaded
	cluster           *clusterEnvironment
	zone              string
	config            map[setup.Service]tomlKeys
	metrics           bool
	probeListen       string
	logLevel          string
	alerts            alert.Settings
}

// validDomain matches the names of zones and racks, which may be those of Kubernetes nodes.
var validDomain = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,252}$`)

// readEnvironment is for a start, which needs the root key and understands every variable.
func (o *Container) readEnvironment() (environment, error) {
	minio, err := o.readMinIO()
	if err != nil {
		return environment{}, err
	}
	read := map[string]bool{}
	e, err := readEnvironment(func(name string) string { read[name] = true; return o.getenv(name) }, minio)
	if err != nil {
		return e, err
	}
	e.files = o.namedFiles()
	e.hostname, _ = os.Hostname() // without one, no container counts as another
	if minio != nil {
		err = errors.Join(e.useMinIOKey(), e.checkTargetsStay())
	} else {
		err = e.checkRootKey()
	}
	return e, errors.Join(err, o.rejectUnknown(read))
}

func readEnvironment(getenv func(string) string, minio *minioserver.Settings) (e environment, err error) {
	var clusterSecret string
	for name, value := range map[string]*string{"ASHLAR_ACCESS_KEY": &e.accessKey, "ASHLAR_SECRET_KEY": &e.secret, "ASHLAR_CLUSTER_SECRET": &clusterSecret, "ASHLAR_ZONE": &e.zone} {
		if *value, err = valueOrFile(getenv, name); err != nil {
			return e, err
		}
	}
	var kms minioserver.KMSKey
	if minio != nil {
		e.minio, e.buckets, kms = minio, minio.Buckets, minio.KMSKey
	}
	clusterSecret = strings.TrimSpace(clusterSecret) // as from a file
	switch {
	case clusterSecret != "" && len(clusterSecret) < clusterSecretMin:
		return e, invalid("ASHLAR_CLUSTER_SECRET: want at least %d random characters, as from `openssl rand -hex 32`", clusterSecretMin)
	case e.zone != "" && !validDomain.MatchString(e.zone):
		return e, invalid("ASHLAR_ZONE %q: want letters, digits, dots, dashes and underscores", e.zone)
	}
	for _, name := range splitList(getenv("ASHLAR_BUCKETS")) {
		e.buckets = append(e.buckets, minioserver.Bucket{Name: name})
		if _, err := s3.ParseBucket(name); err != nil {
			return e, invalid("ASHLAR_BUCKETS: %q is not a bucket name: want 3 to 63 lowercase letters, digits, dots and dashes", name)
		}
	}
	e.acceptNoFlush = getenv("ASHLAR_ACCEPT_NO_FLUSH") == "true"
	e.acceptErasure = splitList(getenv("ASHLAR_ACCEPT_ERASURE"))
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
	if e.keyring, err = readGivenKeyring(getenv("ASHLAR_KEYRING_FILE"), clusterSecret); err != nil {
		return e, err
	}
	if e.supplied, err = readSupplied(getenv, e.keyring, clusterSecret, kms); err != nil {
		return e, err
	}
	if e.cluster, err = readCluster(getenv, clusterSecret); err != nil {
		return e, err
	} else if e.cluster != nil {
		e.cluster.code, e.code = e.code, ashlar.Code{}
	}
	if path := getenv("ASHLAR_PROVISION_FILE"); path != "" {
		e.provision, e.provisionErr = provision.Load(path, getenv)
	}
	if e.alerts, err = readAlerts(getenv); err != nil {
		return e, err
	}
	err = e.readServices(getenv)
	return e, err
}

func (e *environment) checkRootKey() error {
	switch {
	case e.accessKey == "":
		return invalid("ASHLAR_ACCESS_KEY is not set: choose a name for the root key, such as ADMIN")
	case !setup.ValidAccessKey.MatchString(e.accessKey):
		return invalid("ASHLAR_ACCESS_KEY: want 3 to 128 letters, digits, dots, dashes and underscores")
	case e.secret == "":
		return invalid("ASHLAR_SECRET_KEY is not set, and there is no default: create a secret with `openssl rand -hex 20`")
	case len(e.secret) < 8 || strings.ContainsFunc(e.secret, unicode.IsControl) || e.secret != strings.TrimSpace(e.secret):
		return invalid("ASHLAR_SECRET_KEY: want one line of at least 8 characters, without spaces at its ends")
	}
	return nil
}

func (e *environment) readServices(getenv func(string) string) (err error) {
	e.probeListen, e.logLevel = getenv("ASHLAR_PROBE_LISTEN"), cmp.Or(getenv("ASHLAR_LOG_LEVEL"), "warn")
	if new(slog.Level).UnmarshalText([]byte(e.logLevel)) != nil {
		return invalid("ASHLAR_LOG_LEVEL %q: want debug, info, warn or error", e.logLevel)
	}
	if e.metrics, err = strconv.ParseBool(cmp.Or(getenv("ASHLAR_METRICS"), "false")); err != nil {
		return invalid("ASHLAR_METRICS: want true or false")
	}
	e.config = map[setup.Service]tomlKeys{}
	for s, example := range map[setup.Service]string{setup.GatewayService: `region = "eu"`, setup.DaemonService: `trash-grace = "1h"`} {
		var keys tomlKeys
		if err := toml.Unmarshal([]byte(getenv(configVariable(s))), &keys); err != nil {
			return invalid("%s: want lines of %s.toml, such as %s: %w", configVariable(s), s.Name, example, err)
		}
		e.config[s] = keys
	}
	return nil
}

// valueOrFile returns a variable, or the content of the file that NAME_FILE names.
func valueOrFile(getenv func(string) string, name string) (string, error) {
	value, path := getenv(name), getenv(name+"_FILE")
	if path == "" {
		return value, nil
	}
	if value != "" {
		return "", invalid("set %s or %[1]s_FILE, not both", name)
	}
	text, err := textfile.Read(path)
	if value = strings.TrimSpace(string(text)); err == nil && value == "" && name != "ASHLAR_ZONE" { // a node may have no zone
		err = fmt.Errorf("%s is empty", path)
	}
	if err != nil {
		return "", invalid("%s_FILE: %w", name, err)
	}
	return value, nil
}

func splitList(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return r == ',' || unicode.IsSpace(r) })
}

// followRootKey lets the environment decide, so that a restart changes the root key.
func (c *container) followRootKey() error {
	if c.Record.RootAccessKey == c.env.accessKey {
		return nil
	}
	c.Say("The root key in the environment has changed, and the previous one no longer works. Objects, users and their keys are not affected.")
	c.Record.RootAccessKey = c.env.accessKey
	return c.SaveRecord()
}

// Package minioserver translates the command and the variables of a MinIO container, also of
// Bitnami's, into the settings of an Ashlar container.
//
// Every MINIO_ variable is translated, named in a note, or rejected. It is rejected if ignoring it
// would change access, encryption, redundancy, audit records or events (safety.go). Notes and errors
// never show a secret.
package minioserver

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"ashlar"
	"ashlar/internal/secrets"
	"ashlar/s3gw/console"
)

// DefaultKey is MinIO's default password, which everybody knows.
const DefaultKey = "minioadmin"

// Page is the page of the manual that messages name.
const Page = "replace-minio.md"

// plainListen serves the container's own requests when the S3 port has TLS.
const plainListen = "127.0.0.1:7290"

// Settings are what a MinIO container asks for.
type Settings struct {
	// Paths are MinIO's drives. There are none if neither the command nor a variable names them.
	Paths []string
	// User and Password are the root key, or both empty.
	User, Password string
	Buckets        []Bucket
	// KMSKey has no name if none is asked for.
	KMSKey KMSKey
	// Parity is the number of drives whose loss all objects must survive, by the variable ParityFrom.
	Parity     uint8
	ParityFrom string
	// Gateway has keys of gateway.toml.
	Gateway map[string]any
	// Secrets are those that Gateway names, for secrets.Hold.
	Secrets map[string]string
	// Notes are lines for the log.
	Notes []string
}

// NamesRootKey reports whether an environment has MinIO's variables for the root key.
func NamesRootKey(getenv func(string) string) bool {
	return slices.ContainsFunc([]string{"MINIO_ROOT_USER", "MINIO_ROOT_PASSWORD", "MINIO_ACCESS_KEY", "MINIO_SECRET_KEY"},
		func(name string) bool { return getenv(name)+getenv(name+"_FILE") != "" })
}

// RootKey returns the root key that an environment names, or nothing if it names no valid one.
func RootKey(environ []string) (user, password string) {
	v, err := readVariables(environ)
	if t := (translation{variables: v}); err == nil && t.readRootKey() == nil {
		return t.User, t.Password
	}
	return "", ""
}

// Read translates the arguments of `minio`, which may be none, and its environment. Errors have kind Invalid.
func Read(args, environ []string) (*Settings, error) {
	t := &translation{Settings: Settings{Secrets: map[string]string{}}}
	if err := t.run(args, environ); err != nil {
		return nil, ashlar.E("minio", "", ashlar.Invalid, err)
	}
	return &t.Settings, nil
}

type translation struct {
	Settings
	command   command
	variables variables
	// bitnami is set without a path in the command. Bitnami's image has variables in place of flags.
	bitnami bool
}

func (t *translation) run(args, environ []string) (err error) {
	if t.command, err = parseCommand(args); err != nil {
		return err
	}
	if t.variables, err = readVariables(environ); err != nil {
		return err
	}
	t.bitnami = len(t.command.paths) == 0
	t.Gateway = map[string]any{"answers": "minio", "any-region": true, "signature-v2": true}
	all := maps.Clone(t.variables)
	for _, step := range []func() error{t.readKMSKey, t.readListeners, t.readOpenID, t.readPaths, t.readParity, t.readRootKey, t.readNames, t.readBuckets, t.readTargets} {
		if err := step(); err != nil {
			return err
		}
	}
	if err := t.variables.rejectUnsafe(all); err != nil {
		return err
	}
	if ignored := append(t.command.ignored, t.variables.left()...); len(ignored) > 0 {
		t.note("Warning: Ashlar does not support these settings, which have no effect: %s. See %s.", strings.Join(ignored, ", "), Page)
	}
	return nil
}

// holdSecret returns the path under which the gateway finds a secret.
func (t *translation) holdSecret(name, secret string) string {
	t.Secrets[name] = secret
	return secrets.InMemory + name
}

func (t *translation) note(format string, args ...any) {
	t.Notes = append(t.Notes, fmt.Sprintf(format, args...))
}

func (t *translation) readPaths() (err error) {
	if isOn(t.variables.take("MINIO_DISTRIBUTED_MODE_ENABLED")) {
		return fmt.Errorf("MINIO_DISTRIBUTED_MODE_ENABLED: %w", errDistributed)
	}
	patterns := t.command.paths
	if t.bitnami {
		patterns = strings.Fields(t.variables.take("MINIO_VOLUMES"))
	}
	if dir := t.variables["MINIO_DATA_DIR"]; len(patterns) == 0 && dir != "" {
		patterns = []string{t.variables.take("MINIO_DATA_DIR")}
	}
	if t.Paths, err = expandPaths(patterns); err != nil {
		return err
	}
	if volumes := t.variables.take("MINIO_VOLUMES"); volumes != "" { // MinIO prefers it to the command
		if paths, err := expandPaths(strings.Fields(volumes)); err != nil || !slices.Equal(paths, t.Paths) {
			return errors.New("MINIO_VOLUMES and the command name different paths: remove the variable")
		}
	}
	return nil
}

// validUser excludes the separators of an Authorization header.
var validUser = regexp.MustCompile(`^[^\x00-\x20\x7f,=]{3,128}$`)

func (t *translation) readRootKey() error {
	var values [4]string
	names := [4]string{"MINIO_ROOT_USER", "MINIO_ROOT_PASSWORD", "MINIO_ACCESS_KEY", "MINIO_SECRET_KEY"}
	for i, name := range names {
		var err error
		if values[i], err = t.variables.takeOrFile(name); err != nil {
			return err
		}
	}
	pair := 0
	if values[0]+values[1] == "" {
		pair = 2
	}
	t.User, t.Password = values[pair], values[pair+1]
	switch {
	case t.User+t.Password == "":
	case t.User == "" || t.Password == "":
		return fmt.Errorf("set both %s and %s", names[pair], names[pair+1])
	case !validUser.MatchString(t.User):
		return fmt.Errorf("%s: want 3 to 128 characters, without spaces, commas and equals signs", names[pair])
	case len(t.Password) < 8 || strings.ContainsAny(t.Password, "\r\n") || t.Password != strings.TrimSpace(t.Password):
		return fmt.Errorf("%s: want one line of at least 8 characters, without spaces at its ends", names[pair+1])
	}
	return nil
}

func (t *translation) readListeners() error {
	v, flags := t.variables, t.command.flags
	address := cmp.Or(flags["address"], v.take("MINIO_ADDRESS"))
	consoleAddress := cmp.Or(flags["console-address"], v.take("MINIO_CONSOLE_ADDRESS"))
	if t.bitnami {
		address = cmp.Or(address, ":"+cmp.Or(v.take("MINIO_API_PORT_NUMBER"), "9000"))
		consoleAddress = cmp.Or(consoleAddress, ":"+cmp.Or(v.take("MINIO_CONSOLE_PORT_NUMBER"), "9001"))
	}
	address = cmp.Or(address, ":9000")
	port, err := portOf("--address", address)
	if err != nil {
		return err
	}
	t.Gateway["listen"] = address
	encrypted, err := t.readCertificate()
	if err != nil {
		return err
	}
	if encrypted {
		t.Gateway["listen"], t.Gateway["tls-listen"] = plainListen, address
	}
	serverURL := v.take("MINIO_SERVER_URL")
	browser := cmp.Or(v.take("MINIO_BROWSER"), "on")
	if !isOn(browser) && !isOff(browser) {
		return errors.New("MINIO_BROWSER: want on or off")
	}
	if isOff(browser) || consoleAddress == "" {
		return nil
	}
	if consolePort, err := portOf("--console-address", consoleAddress); err != nil {
		return err
	} else if consolePort == port {
		return fmt.Errorf("S3 and the console both have the port %d: change --console-address", port)
	}
	t.Gateway["console"], t.Gateway["console-mode"] = consoleAddress, console.ModeReadWrite
	if !encrypted {
		t.Gateway["console-unencrypted"] = true
	}
	if serverURL != "" {
		if err := console.CheckS3URL(serverURL); err != nil {
			t.note("Warning: MINIO_SERVER_URL has no effect. For the console's links, name a URL without a path, such as https://s3.example.org.")
		} else {
			t.Gateway["console-s3-url"] = serverURL
		}
	}
	return nil
}

func portOf(flag, address string) (uint64, error) {
	_, text, _ := net.SplitHostPort(address)
	port, err := strconv.ParseUint(text, 10, 16)
	if err != nil || port == 0 {
		return 0, fmt.Errorf("%s %q: want an address such as :9000", flag, address)
	}
	return port, nil
}

// readCertificate turns TLS on if the certificate is where MinIO looks for it.
func (t *translation) readCertificate() (found bool, err error) {
	flags := t.command.flags
	dir := filepath.Join(cmp.Or(flags["config-dir"], filepath.Join(t.variables["HOME"], ".minio")), "certs")
	required := t.bitnami && t.variables.take("MINIO_SCHEME") == "https"
	if required {
		dir = "/certs"
	}
	if dir, err = filepath.Abs(cmp.Or(flags["certs-dir"], dir)); err != nil {
		return false, err
	}
	entries, _ := os.ReadDir(dir) // mostly there is none
	onlyCAs := slices.ContainsFunc(entries, func(e os.DirEntry) bool { return e.Name() == "CAs" })
	for _, e := range entries {
		if inside, _ := os.ReadDir(filepath.Join(dir, e.Name())); len(inside) > 0 && !strings.HasPrefix(e.Name(), ".") {
			t.note("Warning: the certificates in %s are not used. Ashlar serves public.crt, and trusts the CAs in SSL_CERT_DIR.", filepath.Join(dir, e.Name()))
		}
	}
	cert, key := filepath.Join(dir, "public.crt"), filepath.Join(dir, "private.key")
	_, errCert := os.Stat(cert)
	_, errKey := os.Stat(key)
	switch {
	case errCert == nil && errKey == nil:
		t.Gateway["tls-cert-file"], t.Gateway["tls-key-file"] = cert, key
		return true, nil
	case required, errCert == nil, errKey == nil, errors.Is(errCert, os.ErrPermission) && flags["certs-dir"] != "":
		return false, fmt.Errorf("HTTPS needs public.crt and private.key in %s: %w", dir, cmp.Or(errCert, errKey))
	case flags["certs-dir"] != "" && !onlyCAs:
		return false, fmt.Errorf("%s has no public.crt and private.key: add them, or remove --certs-dir to serve S3 unencrypted", dir)
	case flags["certs-dir"] != "":
		t.note("Warning: %s has no public.crt, so S3 is served unencrypted.", dir)
	}
	return false, nil
}

func (t *translation) readNames() error {
	v := t.variables
	if region := cmp.Or(v.take("MINIO_SITE_REGION"), v.take("MINIO_REGION"), v.take("MINIO_REGION_NAME")); region != "" {
		t.Gateway["region"] = region
	}
	if domains := t.readDomains(); len(domains) > 0 {
		t.Gateway["domains"] = domains
	}
	origins := splitList(v.take("MINIO_API_CORS_ALLOW_ORIGIN"))
	if len(origins) == 0 || slices.Contains(origins, "*") {
		// A page that sends cookies needs its own origin in the response, which "*" does not give.
		origins = []string{"http*", "*"}
	}
	t.Gateway["cors-origins"] = origins
	return nil
}

// KeepOutForeignPages is for a root key that any web page could sign with. Pages on the browser's own machine
// keep their access, and so do origins that a variable lists.
func (s *Settings) KeepOutForeignPages() {
	origins, _ := s.Gateway["cors-origins"].([]string)
	if !slices.ContainsFunc(origins, func(o string) bool { return strings.HasSuffix(o, "*") && !strings.HasSuffix(o, ":*") }) {
		return
	}
	var local []string
	for _, host := range []string{"localhost", "127.0.0.1"} {
		local = append(local, "http://"+host, "http://"+host+":*", "https://"+host, "https://"+host+":*")
	}
	s.Gateway["cors-origins"] = local
}

// readDomains leaves out the values that MinIO accepts, but that never match a host name.
func (t *translation) readDomains() (domains []string) {
	for _, name := range splitList(t.variables.take("MINIO_DOMAIN")) {
		if strings.Trim(name, ".") == "" || strings.ContainsAny(name, "*/:") || net.ParseIP(name) != nil {
			t.note("Warning: %q in MINIO_DOMAIN has no effect. For virtual-hosted buckets, name a domain without scheme and port, such as s3.example.org.", name)
		} else {
			domains = append(domains, name)
		}
	}
	return domains
}

func splitList(text string) []string {
	return strings.Fields(strings.NewReplacer(",", " ", ";", " ").Replace(text))
}

package miniomc

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"ashlar"
	"ashlar/s3gw/s3client"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/internal/minioimage/minioserver"
	"ashlar/tools/internal/minioimage/unixtools"
)

// localAlias exists without being set. It has the container's root key, as in Bitnami's image.
const localAlias = "local"

// alias is an entry of config.json, which some set-ups mount.
type alias struct {
	URL          string `json:"url"`
	AccessKey    string `json:"accessKey"`
	SecretKey    string `json:"secretKey"`
	SessionToken string `json:"sessionToken,omitempty"`
	API          string `json:"api"`
	Path         string `json:"path"`
}

var (
	aliasName = regexp.MustCompile(`^[a-zA-Z][\w-]*$`)
	// hostVariable matches the value of MC_HOST_NAME, whose keys are not escaped.
	hostVariable = regexp.MustCompile(`^(https?://)(?:([^:]*):([^:]*)(?::(.*))?@)?([^@]+)$`)
)

// configDir is in the home directory, unless the container's user or a read-only root forbids that.
func (s *session) configDir() string {
	if dir := cmp.Or(s.Value("config-dir"), s.Getenv("MC_CONFIG_DIR")); dir != "" {
		return s.Path(dir)
	}
	for _, parent := range []string{s.Getenv("HOME"), "/tmp"} {
		if dir := parent + "/.mc"; unix.Access(dir+"/config.json", unix.R_OK) == nil || unix.Access(dir, unix.W_OK) == nil || unix.Access(parent, unix.W_OK) == nil {
			return dir
		}
	}
	return "/dev/shm/.mc"
}

func (s *session) configFile() string { return filepath.Join(s.configDir(), "config.json") }

func (s *session) storedAliases() (map[string]alias, error) {
	var config struct{ Aliases, Hosts map[string]alias } // older releases wrote hosts
	text, err := os.ReadFile(s.configFile())
	if err == nil {
		err = json.Unmarshal(text, &config)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s: %w", s.configFile(), err)
	}
	all := map[string]alias{}
	maps.Copy(all, config.Hosts)
	maps.Copy(all, config.Aliases)
	return all, nil
}

func (s *session) allAliases() (map[string]alias, error) {
	all, err := s.storedAliases()
	if err != nil {
		return nil, err
	}
	if _, ok := all[localAlias]; !ok {
		user, password := minioserver.RootKey(s.Environ)
		all[localAlias] = alias{URL: "http://localhost:" + cmp.Or(s.Getenv("MINIO_API_PORT_NUMBER"), "9000"), AccessKey: user, SecretKey: password}
	}
	for _, line := range s.Environ {
		variable, value, _ := strings.Cut(line, "=")
		name, ok := strings.CutPrefix(variable, "MC_HOST_")
		if !ok || name == "" || value == "" {
			continue
		}
		parts := hostVariable.FindStringSubmatch(value)
		if parts == nil {
			return nil, fmt.Errorf("%s: want http://ACCESS-KEY:SECRET-KEY@HOST:PORT", variable)
		}
		all[name] = alias{URL: parts[1] + parts[5], AccessKey: parts[2], SecretKey: parts[3], SessionToken: parts[4]}
	}
	return all, nil
}

// changeAliases locks the directory, because a health check may set its alias beside the entry point.
func (s *session) changeAliases(change func(map[string]alias)) error {
	if err := os.MkdirAll(s.configDir(), 0o700); err != nil {
		return fmt.Errorf("%w: name a writable directory in MC_CONFIG_DIR", err)
	}
	dir, err := os.Open(s.configDir())
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := unix.Flock(int(dir.Fd()), unix.LOCK_EX); err != nil {
		return err
	}
	all, err := s.storedAliases()
	if err != nil {
		return err
	}
	change(all)
	text, _ := json.MarshalIndent(fields{"version": "10", "aliases": all}, "", "\t") // only strings
	return ashlar.WriteFile(s.configFile(), text, 0o600)
}

// IsLocal reports whether a host name means this container.
func IsLocal(host string) bool {
	ip := net.ParseIP(host)
	return host == "localhost" || ip.IsLoopback() || ip.IsUnspecified()
}

func (a alias) host() string {
	u, err := url.Parse(a.URL)
	if err != nil {
		return ""
	}
	return u.Hostname()
}

// HasRemoteAlias reports whether mc was set up to call a server in another container.
func HasRemoteAlias(c unixtools.Call) bool {
	aliases, _ := (&session{Call: c}).allAliases()
	return slices.ContainsFunc(slices.Collect(maps.Values(aliases)), func(a alias) bool { return !IsLocal(a.host()) })
}

// keyPair returns the operands from first, and reads those that are missing from standard input.
func (s *session) keyPair(first int) (accessKey, secretKey string, err error) {
	keys := slices.Clone(s.Operands[first:])
	if len(keys) < 2 {
		if ui.IsTerminal(s.In) {
			return "", "", errors.New("name the access key and the secret key as arguments, or pipe them in")
		}
		text, err := s.ReadFile(s.ctx, "-")
		if err != nil {
			return "", "", err
		}
		keys = append(keys, strings.Split(strings.ReplaceAll(string(text), "\r", "")+"\n", "\n")...)
	}
	return keys[0], keys[1], nil
}

func setAlias(s *session) (err error) {
	name := strings.TrimSuffix(s.Operands[0], "/")
	a := alias{URL: strings.TrimSuffix(s.Operands[1], "/"), API: cmp.Or(s.Value("api"), "s3v4"), Path: cmp.Or(s.Value("path"), "auto")}
	if a.AccessKey, a.SecretKey, err = s.keyPair(2); err != nil {
		return err
	}
	switch u, err := url.Parse(a.URL); {
	case !aliasName.MatchString(name):
		return fmt.Errorf("the alias %q: want a letter, and then letters, digits, dashes and underscores", name)
	case err != nil || u.Host == "" || u.Path != "" || u.Scheme != "http" && u.Scheme != "https":
		return errors.New("want a URL without a path after the alias, such as http://minio:9000")
	case a.AccessKey != "" && len(a.SecretKey) < 8:
		return errors.New("want a secret key of at least 8 characters")
	}
	// Scripts repeat this command until the server runs. With --api, mc does not ask the server.
	if !s.Has("api") {
		err := s.serverOf(name, a).do(s3client.Call{Method: http.MethodGet}, nil)
		if err != nil && s3client.CodeOf(err) != "AccessDenied" {
			return fmt.Errorf("the alias was not set, because its check failed: %w", err)
		}
	}
	if err := s.changeAliases(func(all map[string]alias) { all[name] = a }); err != nil {
		return err
	}
	return s.report(a.fields(name), "Added `%s` successfully.", name)
}

func (a alias) fields(name string) fields {
	return withoutEmpty(fields{"alias": name, "URL": a.URL, "accessKey": a.AccessKey, "secretKey": a.SecretKey, "api": a.API, "path": a.Path})
}

func errNoAlias(name string) error {
	return fmt.Errorf("there is no alias %q: run `mc alias set` first, or set MC_HOST_%[1]s", name)
}

func listAliases(s *session) error {
	names := s.Operands
	if len(names) == 0 {
		names = slices.Sorted(maps.Keys(s.aliases))
	}
	for _, name := range names {
		a, ok := s.aliases[name]
		if !ok {
			return errNoAlias(name)
		}
		if name == localAlias && a.API == "" { // nobody has set it, so the root key stays out of the log
			a.SecretKey = ""
		}
		const format = "%s\n  URL       : %s\n  AccessKey : %s\n  SecretKey : %s\n  API       : %s\n  Path      : %s\n"
		if err := s.report(a.fields(name), format, name, a.URL, a.AccessKey, a.SecretKey, a.API, a.Path); err != nil {
			return err
		}
	}
	return nil
}

func removeAlias(s *session) error {
	name := s.Operands[0]
	if _, ok := s.aliases[name]; !ok && !slices.Contains([]string{"gcs", "play", "s3"}, name) { // mc starts with these
		return errNoAlias(name)
	}
	if err := s.changeAliases(func(all map[string]alias) { delete(all, name) }); err != nil {
		return err
	}
	return s.report(fields{"alias": name, "URL": ""}, "Removed `%s` successfully.", name)
}

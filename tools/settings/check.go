package settings

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"slices"

	"ashlar"
	"ashlar/daemon"
	"ashlar/diskmgr"
	"ashlar/internal/timedpath"
	"ashlar/placement"
	secure "ashlar/placement/wire"
	"ashlar/s3gw"
	"ashlar/s3gw/keyring"
	"ashlar/s3gw/store"
	"ashlar/s3gw/textfile"
)

// Check reads the file of a service and checks it as the service would, without the network. The
// remarks name settings that are accepted, but have no effect or are unwise.
func Check(path string) (service string, remarks []string, err error) {
	service, err = serviceOf(path)
	if err != nil {
		return "", nil, err
	}
	switch service {
	case "placement":
		remarks, err = check(path, service, (*placement.Config).Check)
	case "daemon":
		remarks, err = check(path, service, (*daemon.Config).Check)
	default:
		remarks, err = check(path, service, (*s3gw.Config).Check)
	}
	return service, remarks, err
}

func check[T any](path, service string, validate func(*T) error) ([]string, error) {
	var cfg T
	f, err := Read(path, &cfg)
	if err != nil {
		return nil, err
	}
	remarks := append(f.Remarks(&cfg), unreadable(path, service, &cfg)...)
	_, unprotected := f.Unprotected(&cfg)
	wrong := errors.Join(validate(&cfg), checkIdentity(internalTLSOf(&cfg)), checkListeners(listenersOf(&cfg)))
	return remarks, errors.Join(f.Explain(wrong), unprotected, f.Ineffective(&cfg))
}

// Existing returns the files of services that a directory has.
func Existing(dir string) (files []string) {
	for _, s := range services {
		path := filepath.Join(dir, s.name+".toml")
		if exists(path) {
			files = append(files, path)
		}
	}
	return files
}

// serviceOf finds the service of a file by the file's name, or else by the number of known keys.
func serviceOf(path string) (string, error) {
	for _, s := range services {
		if filepath.Base(path) == s.name+".toml" {
			return s.name, nil
		}
	}
	text, err := textfile.Read(path)
	if err != nil {
		return "", err
	}
	f, best, most := &File{text: text}, services[0].name, -1
	for _, s := range services {
		known := 0
		for key := range fields(s.config) {
			if f.line(key) > 0 {
				known++
			}
		}
		if known >= most {
			best, most = s.name, known
		}
	}
	return best, nil
}

// checkIdentity reads the certificate for internal TLS, if this user may: it may be readable only by
// the service.
func checkIdentity(t internalTLS) error {
	if secure.CheckTLS(*t.dir, t.mode) != nil || !exists(filepath.Join(*t.dir, secure.CertificateFile)) {
		return nil // already reported
	}
	_, err := secure.OpenRenewable(*t.dir, t.mode, t.role, nil)
	if e := (*ashlar.Error)(nil); errors.As(err, &e) && !errors.Is(err, fs.ErrPermission) {
		return ashlar.E("settings: config", e.Subject, ashlar.Invalid, e.Err)
	}
	return nil
}

// Remarks names the settings that the service accepts, but that have no effect or are unwise.
func (f *File) Remarks(cfg any) (remarks []string) {
	sayOn := func(line int, text string, args ...any) {
		place := ""
		if line > 0 {
			place = fmt.Sprintf("line %d: ", line)
		}
		remarks = append(remarks, place+fmt.Sprintf(text, args...))
	}
	say := func(key, text string) { sayOn(f.line(key), "%s %s", key, text) }
	for key := range durationKeys(reflect.TypeOf(cfg)) {
		if f.bare(key) {
			say(key, "is counted in nanoseconds: write it in quotes with a unit, such as \"15s\"")
		}
	}
	var members []string
	switch c := cfg.(type) {
	case *placement.Config:
		if hasBegun(c.Dir) && c.New != (placement.NewCluster{}) {
			say("new-cluster", "has no effect on a cluster that is formed; until then, a change applies when all members have restarted, and afterwards with `ashlar settings set`")
		}
		if code, up := c.New.WithoutOneHost(); !hasBegun(c.Dir) && c.New.ExpectHosts != 1 && up < code.Quorum() {
			say("new-cluster", fmt.Sprintf("forms a cluster that may reject PUTs while one host is offline: %v needs %d disks that are up, and %d are left. Raise expect-disks to the real number, or choose another erasure code", code, code.Quorum(), up))
		}
		members = slices.Sorted(maps.Values(c.RPC))
	case *daemon.Config:
		if c.BufferBytes > 0 && c.BufferBytes < bufferMin {
			sayOn(f.line("buffer-bytes"), "buffer-bytes is too small for stripes of 16 MiB: uploads can get shorter stripes, and a piece longer than a quarter of the buffers is rejected. Use %d or more", bufferMin)
		}
		for _, pattern := range c.Disks {
			paths, _, hung := diskmgr.PlacesInTime([]string{pattern})
			if len(hung) > 0 {
				sayOn(f.lineWith(pattern), "%s: %v, so check its server", hung[0], timedpath.ErrNoResponse)
			} else if !slices.ContainsFunc(paths, exists) && pattern != diskmgr.Auto {
				sayOn(f.lineWith(pattern), "this machine has no device %s", pattern)
			}
		}
		members = c.Placement
	case *s3gw.Config:
		f.gatewayRemarks(c, say)
		for _, s := range secretsOf(c) {
			if text := s.remark(); text != "" {
				sayOn(f.lineWith(s.path), "%s %s", s.key, text)
			}
		}
		members = c.Placement
	}
	for _, addr := range members {
		if _, port, err := net.SplitHostPort(addr); err != nil || port == "" {
			sayOn(f.lineWith(addr), "nobody is reached at %q: want HOST:PORT, the address in [rpc] of placement.toml", addr)
		}
	}
	return remarks
}

func exists(path string) bool {
	_, err := timedpath.Stat(path)
	return !errors.Is(err, fs.ErrNotExist)
}

// bufferMin is what a daemon needs to hold a stripe of the default size.
const bufferMin = 128 * ashlar.MiB

func (f *File) gatewayRemarks(c *s3gw.Config, say func(key, text string)) {
	switch {
	case c.RootSecretFile != "":
	case c.RootAccessKey != "":
		say("root-access-key", "has no effect without root-secret-file: ASHLAR_ACCESS_KEY and ASHLAR_SECRET_KEY of the service are used")
	case os.Getenv("ASHLAR_ACCESS_KEY") == "":
		say("root-secret-file", "is missing: the service does not start unless ASHLAR_ACCESS_KEY and ASHLAR_SECRET_KEY are set for it")
	}
	if c.KeyringFile != "" {
		if r, err := keyring.Read(c.KeyringFile); err == nil && !r.Seals(store.SSES3) && !r.Seals(store.SSEKMS) {
			say("keyring-file", "names a file without any key: objects that are encrypted cannot be read")
		}
	}
	if c.NotifyQueueMax != 0 && len(c.Notify) == 0 {
		say("notify-queue-max", "has no effect without [[notify]]")
	} else if c.NotifyQueueMax != 0 {
		say("notify-queue-max", "makes changes get 503 once so many events wait: remove it, unless you want a lower limit than the free space gives")
	}
}

// hasBegun reports whether the directory of a member has more than its certificate.
func hasBegun(dir string) bool {
	state, _ := os.ReadDir(dir)
	return slices.ContainsFunc(state, func(e fs.DirEntry) bool { return e.Name() != "tls" })
}

package setup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/diskmgr/blockdev"
	"ashlar/placement/client"
	"ashlar/placement/pki"
	"ashlar/placement/wire"
	"ashlar/s3gw"
	"ashlar/s3gw/keyring"
	"ashlar/s3gw/s3client"
	"ashlar/s3gw/trust"
	"ashlar/tools/internal/recovery"
	"ashlar/tools/settings"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (s *server) must(t *testing.T, o Options) *Result {
	t.Helper()
	res, err := s.run(t, o)
	check(t, err)
	return res
}

func (s *server) rejects(t *testing.T, o Options, says string) {
	t.Helper()
	if _, err := s.run(t, o); err == nil || !strings.Contains(err.Error(), says) {
		t.Fatalf("want %q, got %v", says, err)
	}
}

// advises checks the step that `ashlar recover` names. With "", the command must continue by itself.
func (s *server) advises(t *testing.T, next string) {
	t.Helper()
	if advice := AdviseRecovery(s.ConfigDir, s.StateDir); (advice == nil) != (next == "") || advice != nil && !strings.Contains(advice.Next, next) {
		t.Errorf("got the advice %#v, want %q", advice, next)
	}
}

// awaitJournal waits until the data disks have all metadata. The status must say so for three
// heartbeats, because a report may be older than the last change.
func (s *server) awaitJournal(t *testing.T) {
	t.Helper()
	r, incomplete := &Installer{Machine: &s.Machine}, time.Now()
	check(t, Await(t.Context(), time.Minute, "the journal", func() error {
		st, err := r.status(t.Context())
		if j := st.Journal; err != nil || j == nil || j.Complete < st.Shards || j.Lag > 0 {
			incomplete = time.Now()
		}
		if time.Since(incomplete) < 3*time.Second {
			return errors.Join(err, fmt.Errorf("its state is: %v", st.Journal))
		}
		return nil
	}))
}

// loseSystemDisk returns the previous configuration directory.
func (s *server) loseSystemDisk(t *testing.T) (saved string) {
	s.kill()
	saved = filepath.Join(t.TempDir(), "saved")
	check(t, errors.Join(os.Rename(s.ConfigDir, saved), os.RemoveAll(s.StateDir), os.Mkdir(s.ConfigDir, 0o700), os.Mkdir(s.StateDir, 0o700)))
	return saved
}

func (s *server) s3(t *testing.T, res *Result, method, path string) {
	t.Helper()
	roots, err := trust.TLS(res.CAFile)
	check(t, err)
	c := &s3client.Client{Endpoint: res.Endpoint, Keys: s3client.Keys{AccessKey: res.AccessKey, SecretKey: res.SecretKey, Region: "us-east-1"}, HTTP: s3client.NewHTTP(roots, 1, 0)}
	defer c.HTTP.CloseIdleConnections()
	call := s3client.Call{Method: method}
	call.Bucket, call.Key, _ = strings.Cut(path, "/")
	if method == http.MethodPut && call.Key != "" {
		call.Body = []byte(path)
	}
	check(t, Await(t.Context(), time.Minute, path, func() error {
		resp, err := c.Open(t.Context(), call)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			return s3client.ErrorOf(resp)
		}
		body, err := io.ReadAll(resp.Body)
		if method == http.MethodGet && string(body) != path {
			t.Errorf("%s: %q, %v", path, body, err)
		}
		return nil
	}))
}

func (s *server) file(t *testing.T, name string) string {
	text, err := os.ReadFile(s.ConfigPath(name))
	check(t, err)
	return string(text)
}

func wrongKeyring(t *testing.T) string {
	path := filepath.Join(t.TempDir(), "wrong")
	check(t, os.WriteFile(path, []byte("sse-s3 first "+strings.Repeat("A", 43)+"=\n"), 0o600))
	return path
}

func TestRecoverOneServer(t *testing.T) {
	startsServices(t)
	s := newServer(t, "a", 2)
	s.withGateway = true
	res := s.must(t, Options{Zone: "east"})
	s.s3(t, res, http.MethodPut, "photos")
	s.s3(t, res, http.MethodPut, "photos/a")
	s.rejects(t, Options{Recover: true}, "--recover does not apply")
	s.rejects(t, Options{Servers: 3}, "once for each")
	daemonFile, placementFile := s.file(t, "daemon.toml"), s.file(t, "placement.toml")

	s.awaitJournal(t)
	s.advises(t, "")
	s.kill()
	check(t, os.RemoveAll(s.StatePath("daemon")))
	s.rejects(t, Options{Recover: true}, "`ashlar recover` repairs")
	s.advises(t, "")
	check(t, os.RemoveAll(s.StateDir))
	s.advises(t, "mount them if they exist; otherwise `ashlar setup --recover")
	saved := s.loseSystemDisk(t)
	s.files = append(s.files, filepath.Join(filepath.Dir(s.files[0]), "blank.disk"))
	check(t, blockdev.Create(s.files[2], 64*ashlar.MiB, true))
	s.rejects(t, Options{}, "`ashlar setup --recover`")
	s.advises(t, "`ashlar setup --recover`")
	_, err := s.run(t, Options{Recover: true, Keyring: wrongKeyring(t)})
	if rejection := recovery.Refusal(""); !errors.As(err, &rejection) || !IsEmpty(s.ConfigDir) || !IsEmpty(s.StateDir) {
		t.Fatalf("a wrong keyring: %v", err)
	}
	recovering := Options{Recover: true, Keyring: filepath.Join(saved, KeyringFile)}
	for _, s.broken = range []string{"placement", "daemon"} {
		s.rejects(t, recovering, "run `ashlar setup --recover` again")
		s.advises(t, "ashlar setup --recover")
		s.kill()
		if s.broken == "placement" && Exists(s.TLSDir(DaemonService)) {
			t.Fatal("a reboot would let the daemon join the empty quorum")
		}
	}
	s.broken = ""
	res = s.must(t, recovering)
	s.s3(t, res, http.MethodGet, "photos/a")
	if got := s.file(t, "daemon.toml"); got != daemonFile {
		t.Errorf("daemon.toml:\n%s", got)
	}
	if got := s.file(t, "placement.toml"); got != placementFile {
		t.Errorf("placement.toml:\n%s", got)
	}
	for _, o := range []Options{recovering, {}} {
		if again := s.must(t, o); again.Changed || again.Token == "" {
			t.Errorf("again: %+v", again)
		}
	}
	if found, err := s.Devices(t.Context(), ashlar.ClusterID{}); err != nil || found[2].State != diskmgr.Blank {
		t.Errorf("the blank disk: %+v, %v", found, err)
	}

	// A saved configuration keeps its edits and its root key, also at another address.
	check(t, os.WriteFile(s.ConfigPath("gateway.toml"), setKey([]byte(s.file(t, "gateway.toml")), "shutdown-grace", "1s"), 0o644))
	s.awaitJournal(t)
	check(t, os.CopyFS(s.ConfigDir, os.DirFS(s.loseSystemDisk(t))))
	check(t, os.Chmod(s.ConfigPath(KeyringFile), 0o640))
	s.address = newAddress()
	again := s.must(t, Options{Recover: true})
	s.s3(t, again, http.MethodGet, "photos/a")
	if again.SecretKey != res.SecretKey || !strings.Contains(s.file(t, "gateway.toml"), `shutdown-grace = "1s"`) {
		t.Errorf("%+v\n%s", again, s.file(t, "gateway.toml"))
	}

	// A saved keyring stays if that of --keyring is older.
	s.awaitJournal(t)
	check(t, os.CopyFS(s.ConfigDir, os.DirFS(s.loseSystemDisk(t))))
	newer := s.file(t, KeyringFile) + newKeyLine(t, "later")
	check(t, errors.Join(os.WriteFile(s.ConfigPath(KeyringFile), []byte(newer), 0o640), os.Chmod(s.ConfigPath(KeyringFile), 0o640)))
	s.s3(t, s.must(t, recovering), http.MethodGet, "photos/a")
	if s.file(t, KeyringFile) != newer {
		t.Error("an older keyring has replaced a newer one")
	}
}

func TestRecoverWithOnlyTheRootSecret(t *testing.T) {
	startsServices(t)
	s := newServer(t, "a", 2)
	s.withGateway = true
	res := s.must(t, Options{RootAccessKey: "OWNER"})
	s.s3(t, res, http.MethodPut, "photos")
	s.s3(t, res, http.MethodPut, "photos/a")
	older := filepath.Join(t.TempDir(), "older")
	check(t, os.WriteFile(older, []byte(s.file(t, KeyringFile)), 0o600))

	first, rotated := res.SecretKey, s.file(t, KeyringFile)+newKeyLine(t, "second")
	res.SecretKey = "the second root secret"
	s.kill()
	check(t, errors.Join(os.WriteFile(s.ConfigPath(KeyringFile), []byte(rotated), 0o640), os.WriteFile(s.ConfigPath(SecretFile), []byte(res.SecretKey), 0o640)))
	s.must(t, Options{})
	s.s3(t, res, http.MethodPut, "photos/b")
	s.loseSystemDisk(t)

	typing := func(secret string) Options {
		return Options{Recover: true, AskSecret: func(context.Context) (string, error) { return secret, nil }}
	}
	s.rejects(t, typing(""), "needs the root secret")
	s.rejects(t, typing(first), "this secret does not open")
	if !IsEmpty(s.ConfigDir) || !IsEmpty(s.StateDir) {
		t.Fatal("a rejected recovery has left files")
	}
	again := s.must(t, typing(res.SecretKey))
	if again.AccessKey != "OWNER" || again.SecretKey != res.SecretKey || s.file(t, KeyringFile) != rotated {
		t.Errorf("the root key or the keyring has changed: %+v", again)
	}
	s.s3(t, res, http.MethodGet, "photos/a")
	s.s3(t, res, http.MethodGet, "photos/b")

	secret := filepath.Join(s.loseSystemDisk(t), SecretFile)
	s.must(t, Options{Recover: true, Keyring: older, RootSecretFile: secret})
	if s.file(t, KeyringFile) != rotated {
		t.Error("an older copy has replaced the keyring of the disks")
	}
}

func TestKeyringOffTheDisksStaysOff(t *testing.T) {
	startsServices(t)
	s := newServer(t, "a", 1)
	s.withGateway = true
	res := s.must(t, Options{KeyringOffDisks: true})
	s.s3(t, res, http.MethodPut, "photos")
	s.s3(t, res, http.MethodPut, "photos/a")
	saved := s.loseSystemDisk(t)
	s.rejects(t, Options{Recover: true, RootSecretFile: filepath.Join(saved, SecretFile)}, "kept off the data disks")
	res = s.must(t, Options{Recover: true, Keyring: filepath.Join(saved, KeyringFile)})
	s.s3(t, res, http.MethodGet, "photos/a")
	if found, err := recovery.FindKeys(t.Context(), s.files, ""); err != nil || found.HasKeyring || res.KeyringOnDisks {
		t.Errorf("after the recovery, the disks have the keyring: %v", err)
	}
}

// testRejoin reinstalls the server that formed the quorum, and then changes its address.
func testRejoin(t *testing.T, lost, other *server) {
	keys := lost.file(t, KeyringFile)
	saved := lost.loseSystemDisk(t)
	lost.rejects(t, Options{Recover: true, Keyring: filepath.Join(saved, KeyringFile)}, "If the others run, add --join-file")
	r := &Installer{Machine: &other.Machine}
	check(t, Await(t.Context(), time.Minute, "the host to be offline", func() error {
		if st, err := r.status(t.Context()); err != nil || st.Hosts.Up != 2 {
			return errors.Join(err, errors.New("it is up"))
		}
		return nil
	}))
	token := other.must(t, Options{}).Token
	lost.rejects(t, Options{Recover: true, Join: token, Keyring: wrongKeyring(t)}, "none of the cluster's keys")
	newer := filepath.Join(t.TempDir(), "newer")
	check(t, os.WriteFile(newer, []byte(keys+newKeyLine(t, "later")), 0o600))
	lost.rejects(t, Options{Recover: true, Join: token, Keyring: newer}, "is newer than the keyring in the token")
	if !IsEmpty(lost.ConfigDir) || !IsEmpty(lost.StateDir) {
		t.Fatal("a rejected recovery has left files")
	}
	res := lost.must(t, Options{Recover: true, Join: token})
	if st := res.status; st.Hosts.Total != 3 || st.Disks.Total != 6 || lost.file(t, KeyringFile) != keys || len(res.Notes) > 0 {
		t.Errorf("%+v", res)
	}
	old := lost.address
	lost.address = newAddress()
	if res = lost.must(t, Options{}); !res.Changed || res.Token == "" {
		t.Errorf("%+v", res)
	}
	for _, s := range Services {
		if text := lost.file(t, s.Name+".toml"); strings.Contains(text, old+":") {
			t.Errorf("%s.toml has the previous address:\n%s", s.Name, text)
		}
	}
	check(t, r.WithQuorum(func(c *client.Client) error {
		return Await(t.Context(), time.Minute, "the member at its new address", func() error {
			all, err := c.Members(t.Context())
			if !slices.ContainsFunc(all, func(m client.Member) bool {
				return strings.Contains(m.Peer, lost.address) && (m.State == client.MemberVoting || m.State == client.MemberLeader)
			}) {
				return errors.Join(err, errors.New("it does not vote"))
			}
			return nil
		})
	}))
}

// tokens passes on the tokens that are written to it.
type tokens chan string

func (c tokens) Write(p []byte) (int, error) {
	if token := regexp.MustCompile(tokenPrefix + `\S+`).Find(p); token != nil {
		c <- string(token)
	}
	return len(p), nil
}

func TestRecoverAllServers(t *testing.T) {
	startsServices(t)
	a, b := newServer(t, "a", 2), newServer(t, "b", 2)
	a.withGateway = true
	res := a.must(t, Options{Servers: 2})
	b.must(t, Options{Join: res.Token})
	a.s3(t, res, http.MethodPut, "photos")
	a.s3(t, res, http.MethodPut, "photos/a")
	a.awaitJournal(t)
	b.loseSystemDisk(t)
	saved := a.loseSystemDisk(t)
	printed, ended := make(tokens, 1), make(chan error, 1)
	ctx, stop := context.WithTimeout(t.Context(), 2*time.Minute)
	defer stop()
	go func() {
		var err error
		res, err = Run(ctx, &a.Machine, Options{
			Recover: true, RootSecretFile: filepath.Join(saved, SecretFile), Servers: 2, Address: a.address, Listen: a.address + ":27900", TLSListen: a.address + ":27943",
			Disks: a.files, Confirm: func() error { return nil },
		}, printed)
		ended <- err
		close(printed)
	}()
	token, ok := <-printed
	if !ok {
		t.Fatal(<-ended)
	}
	b.rejects(t, Options{Join: token}, "add --recover")
	b.must(t, Options{Recover: true, Join: token})
	check(t, <-ended)
	a.s3(t, res, http.MethodGet, "photos/a")
	if st := res.status; st.Hosts.Total != 2 || st.Placement.Members != 2 || a.file(t, KeyringFile) != b.file(t, KeyringFile) {
		t.Errorf("%+v", st)
	}
}

func TestStartOverAndHTTPSLater(t *testing.T) {
	startsServices(t)
	s := newServer(t, "a", 1)
	s.must(t, Options{})
	startOver := func(erase string) error {
		return StartOver(t.Context(), &s.Machine, erase, func() error { return nil }, t.Output())
	}
	err := startOver("a")
	if !ashlar.Is(err, ashlar.Denied) || len(s.running) != 2 {
		t.Fatalf("without consent: %v", err)
	}
	keys := s.file(t, KeyringFile)
	_, name, _ := strings.Cut(err.Error(), "--accept-erasure ")
	check(t, startOver(name))
	if kept, _ := filepath.Glob(s.ConfigPath("before-*/keyring")); len(kept) != 1 || s.file(t, strings.TrimPrefix(kept[0], s.ConfigDir)) != keys {
		t.Errorf("the keyring was not kept: %v", kept)
	}
	s.must(t, Options{})
	if err := startOver(name); !ashlar.Is(err, ashlar.Denied) {
		t.Fatalf("with the consent for the previous installation: %v", err)
	}

	var readable []string
	s.CheckVisible = func(string) error { return nil }
	s.LetGatewayRead = func(path string) error { readable = append(readable, path); return nil }
	ca, err := pki.NewAuthority("web", time.Now())
	check(t, err)
	files, err := ca.Issue(wire.RoleGateway, "s3", time.Now(), pki.Life)
	dir := t.TempDir()
	check(t, errors.Join(err, files.Save(dir, false)))
	busy := httptest.NewServer(nil)
	defer busy.Close()
	o := Options{TLSListen: busy.Listener.Addr().String(), TLSCertFile: filepath.Join(dir, wire.CertificateFile), TLSKeyFile: filepath.Join(dir, wire.KeyFile)}
	s.rejects(t, o, "another --tls-listen")
	o.TLSListen = s.address + ":27443"
	for _, changed := range []bool{true, false} {
		if res := s.must(t, o); res.Changed != changed || !strings.HasPrefix(res.Endpoint, "https://") {
			t.Errorf("%+v", res)
		}
	}
	var gateway s3gw.Config
	if _, err := settings.Read(s.ConfigPath("gateway.toml"), &gateway); err != nil || gateway.TLSListen != o.TLSListen || len(readable) != 2 {
		t.Errorf("tls-listen %q, readable %v, %v", gateway.TLSListen, readable, err)
	}
}

func TestMovedKeepsLocalhost(t *testing.T) {
	const text = `a = "http://OLD:7101"` + "\n" + `b = ['OLD:7102', "1OLD:7102"]` + "\n" + `console = "OLD:9002"`
	for old, console := range map[string]string{"127.0.0.1": "127.0.0.1", "10.0.0.1": "[fd00::2]"} {
		r := &Installer{Machine: &Machine{Ports: UsualPorts}, Record: &Record{MovedFrom: old, Address: "fd00::2"}}
		want := strings.NewReplacer("1OLD", "1"+old, "OLD:9", console+":9", "OLD", "[fd00::2]").Replace(text)
		if got := r.moved(strings.ReplaceAll(text, "OLD", old)); got != want {
			t.Errorf("%s:\n%s", old, got)
		}
	}
}

func newKeyLine(t *testing.T, name string) string {
	line, err := keyring.Append(nil, keyring.KindS3, name)
	check(t, err)
	return string(line)
}

package container

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/pki"
	"ashlar/placement/wire"
	"ashlar/tools/internal/setup"
)

func TestSurvivor(t *testing.T) {
	empty, present := standing{}, standing{Member: true}
	moved := func(epoch, commit uint64) standing { return standing{Moved: []uint64{epoch, commit}} }
	for name, c := range map[string]struct {
		members []standing
		want    string
	}{
		"a majority is left":     {[]standing{present, empty, present}, "nobody"},
		"two are lost":           {[]standing{empty, empty, present}, "c"},
		"all are lost":           {[]standing{empty, empty, empty}, "rejected"},
		"all have moved":         {[]standing{moved(7, 90), moved(9, 50), moved(9, 49)}, "b"},
		"one has moved":          {[]standing{empty, moved(1, 1), empty}, "b"},
		"two are from before it": {[]standing{moved(9, 9), present, moved(9, 9)}, "b"},
		"a single container":     {[]standing{present}, "nobody"},
	} {
		for i := range c.members {
			c.members[i].peer = string(rune('a' + i))
		}
		got := "nobody"
		if from, err := survivor(c.members); ashlar.Is(err, ashlar.Denied) {
			got = "rejected"
		} else if from != nil {
			got = from.peer
		}
		if got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

func TestInstructionsNeedAllContainersOfOneCluster(t *testing.T) {
	ours, other := standing{Cluster: ashlar.ClusterID{1}}, standing{Cluster: ashlar.ClusterID{2}}
	if cluster, err := checkResponding([]standing{{}, ours, {}}); err != nil || cluster != ours.Cluster {
		t.Errorf("with empty volumes: %v, %v", cluster, err)
	}
	for _, last := range []standing{other, {err: errors.New("timeout")}} {
		if _, err := checkResponding([]standing{ours, {}, last}); !ashlar.Is(err, ashlar.Denied) {
			t.Errorf("%+v: %v", last, err)
		}
	}
}

func TestOrderIsForOneProcess(t *testing.T) {
	c := &container{instructions: make(chan instruction, 1)}
	c.standing.Store(&standing{Process: "new"})
	for _, process := range []string{"", "old", "new", "new"} {
		c.serveInstructions(httptest.NewRecorder(), httptest.NewRequest("POST", instructionPath, strings.NewReader(`{"do": "hold", "process": "`+process+`"}`)))
		if taken := len(c.instructions) == 1; taken != (process == "new") {
			t.Errorf("an order for %q was taken: %v", process, taken)
		}
	}
}

func TestOnlyAnOperatorSendsInstructions(t *testing.T) {
	ca, err := pki.DeriveAuthority("main", strings.Repeat("s", clusterSecretMin), "a.test")
	if err != nil {
		t.Fatal(err)
	}
	identity := func(role wire.Role) *wire.Identity {
		dir := t.TempDir()
		files, err := ca.Issue(role, "a", time.Now(), pki.Life)
		if err := errors.Join(err, files.Save(dir, true)); err != nil {
			t.Fatal(err)
		}
		id, err := wire.OpenIdentity(dir, "", role, nil)
		if err != nil {
			t.Fatal(err)
		}
		return id
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	c := &container{instructions: make(chan instruction, 1)}
	c.standing.Store(&standing{Process: "p"})
	c.serveHTTP(identity(setup.DaemonService.Role).Listen(ln), c.serveInstructions)
	defer c.servers[0].Close()
	for _, role := range []wire.Role{wire.RoleGateway, wire.RoleStorage, wire.RolePlacement, wire.RoleOperator} {
		id := identity(role)
		client := http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := net.Dial(network, addr)
			if err != nil {
				return nil, err
			}
			return id.Client(ctx, conn, addr, setup.DaemonService.Role)
		}}}
		resp, err := client.Post("http://"+ln.Addr().String()+instructionPath, "", strings.NewReader(`{"do": "hold", "process": "p"}`))
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if taken := len(c.instructions) == 1; taken != (role == wire.RoleOperator) {
			t.Fatalf("an order of the role %s was taken: %v, with %s", role, taken, resp.Status)
		}
	}
}

func TestOnlyAHeldContainerSetsItsQuorumAside(t *testing.T) {
	env, err := peerEnvironment()
	if err != nil {
		t.Fatal(err)
	}
	c := &container{env: env, Installer: setup.Installer{Out: io.Discard, Record: &setup.Record{Container: &setup.ContainerState{}}, Machine: &setup.Machine{ConfigDir: t.TempDir(), StateDir: t.TempDir()}}}
	dir := filepath.Join(c.StatePath(setup.PlacementService.Name), "etcd")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	for i, do := range []string{instructionEmpty, instructionHold, instructionRelease, instructionEmpty, instructionHold, instructionEmpty, instructionHold} {
		if err := c.obey(t.Context(), instruction{Do: do}); err != nil {
			t.Fatal(err)
		}
		kept, _ := filepath.Glob(dir + ".before-*")
		if begun := i >= 5; setup.Exists(dir) == begun || (len(kept) == 1) != begun || begun && !c.Record.Container.Hold.Begun {
			t.Errorf("after order %d, %s: kept %q, %+v", i, do, kept, c.Record.Container.Hold)
		}
	}
}

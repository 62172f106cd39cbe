package placement

import (
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/version"
	"go.etcd.io/etcd/client/pkg/v3/types"
	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"

	"ashlar/internal/memorytest"
	"ashlar/placement/wire"
)

// listing is what a peer has applied about the member that joins.
type listing int

const (
	predecessorListed listing = iota // neither the removal nor the addition
	notListed                        // only the removal
	newlyListed
	noResponse
)

const predecessorID, joinedID types.ID = 0xdead, 0xbeef

// joinScripted returns a member that has joined, and the members that it was told. Their only live peer
// responds with the listings in turn, and repeats the last. The member and its engine ask alternately.
func joinScripted(t *testing.T, script ...listing) (*Member, []*wire.QuorumMember) {
	t.Helper()
	addr, release, err := HoldPort()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(release)
	own := "http://" + addr
	member := func(id types.ID, name, url string) *membership.Member {
		return &membership.Member{ID: id, RaftAttributes: membership.RaftAttributes{PeerURLs: []string{url}}, Attributes: membership.Attributes{Name: name}}
	}
	var requests atomic.Int64
	routes := http.NewServeMux()
	routes.HandleFunc("/members", func(w http.ResponseWriter, r *http.Request) {
		members := []*membership.Member{member(1, "p1", "http://"+r.Host)}
		switch script[min(int(requests.Add(1)), len(script))-1] {
		case predecessorListed:
			members = append(members, member(predecessorID, "p2", own))
		case newlyListed:
			members = append(members, member(joinedID, "", own))
		case noResponse:
			panic(http.ErrAbortHandler)
		}
		w.Header().Set("X-Etcd-Cluster-ID", "1")
		_ = json.NewEncoder(w).Encode(members) // the member notices
	})
	routes.HandleFunc("/version", func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(version.Versions{Server: version.Version, Cluster: version.Cluster(version.Version) + ".0"})
	})
	peer := httptest.NewUnstartedServer(routes)
	peer.Config.SetKeepAlivesEnabled(false) // a client repeats a request that fails on a used connection
	peer.Start()
	t.Cleanup(peer.Close)

	m := &Member{ctx: t.Context(), log: slog.New(slog.DiscardHandler), cfg: Config{
		Name: "p2", Dir: memorytest.Dir(t), Cluster: "test", SharePorts: true,
		Peers: map[string]string{"p1": peer.URL, "p2": own}, RPC: map[string]string{"p2": addr},
	}}
	m.away.lost = make(chan struct{})
	return m, []*wire.QuorumMember{{Name: "p1", Peer: peer.URL}, {Name: "p2", Peer: own}}
}

func wantStartsAsJoined(t *testing.T, m *Member, members []*wire.QuorumMember) {
	t.Helper()
	engine, err := m.startJoined(members)
	if err != nil {
		t.Fatal(err)
	}
	defer engine.Close()
	defer engine.Server.HardStop()
	if id := engine.Server.MemberID(); id != joinedID {
		t.Errorf("the member has the id %v, want %v", id, joinedID)
	}
}

func TestJoinedMemberWaitsForAPeerThatLags(t *testing.T) {
	for name, script := range map[string][]listing{
		"the peer catches up":                     {noResponse, predecessorListed, notListed, newlyListed},
		"the engine is told of no new member":     {newlyListed, notListed, newlyListed},
		"the engine is told the predecessor's id": {newlyListed, predecessorListed, newlyListed},
		"the engine gets no response":             {newlyListed, noResponse, newlyListed},
	} {
		t.Run(name, func(t *testing.T) {
			m, members := joinScripted(t, script...)
			wantStartsAsJoined(t, m, members)
		})
	}
}

func TestJoinedMemberStartsAfterAnotherHasLeft(t *testing.T) {
	m, members := joinScripted(t, newlyListed)
	addr, release, err := HoldPort()
	if err != nil {
		t.Fatal(err)
	}
	defer release()
	wantStartsAsJoined(t, m, append(members, &wire.QuorumMember{Name: "p3", Peer: "http://" + addr}))
}

func TestJoinedMemberGivesUpAndLeavesNothing(t *testing.T) {
	for want, script := range map[string][]listing{
		"p1 at http://":               {notListed, newlyListed},
		"not list it as a new member": {predecessorListed, newlyListed},
		"none responds":               {noResponse, newlyListed},
		"member count is unequal":     {newlyListed, notListed, newlyListed},
		"still lists its predecessor": {newlyListed, predecessorListed, newlyListed},
	} {
		t.Run(want, func(t *testing.T) {
			m, members := joinScripted(t, script...)
			m.cfg.joinedWithin = time.Nanosecond // one attempt
			if _, err := m.startJoined(members); !errors.Is(err, errNotListed) || !strings.Contains(err.Error(), want) {
				t.Fatalf("the start returned %v", err)
			}
			if _, err := os.Stat(memberDir(&m.cfg)); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("the failed start has left its directory: %v", err)
			}
			wantStartsAsJoined(t, m, members)
		})
	}
}

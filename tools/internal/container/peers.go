package container

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"ashlar"
	"ashlar/diskmgr/label"
	"ashlar/placement/client"
	"ashlar/placement/wire"
	"ashlar/tools/internal/setup"
)

const (
	// clusterMembers are the first of ASHLAR_PEERS, so that fewer replicas never shrink the quorum.
	clusterMembers = 3
	peersMax       = 100
	// hostNameMax leaves space for the number in a disk's name.
	hostNameMax = label.TextBytesMax - len("/d100")
	// Each member has its own port from firstPeerPort. With one port, a stale DNS record could lead
	// to another member, whose rejection etcd takes for its own removal from the quorum.
	firstPeerPort = 7111
	statePort     = 7301
	peerTimeout   = 2 * time.Second
)

var validDNSName = regexp.MustCompile(`^[a-z0-9][a-z0-9_-]{0,62}(\.[a-z0-9][a-z0-9_-]{0,62})*\.?$`)

// clusterEnvironment is the part of the environment that only a container in a cluster has.
type clusterEnvironment struct {
	peers        []string // DNS names
	index        int      // of this container
	secret, rack string
	code         ashlar.Code
}

func hostName(peer string) string {
	name, _, _ := strings.Cut(peer, ".")
	return name
}

func hostPort(host string, port int) string { return net.JoinHostPort(host, strconv.Itoa(port)) }

// readCluster returns nil for a single container.
func readCluster(getenv func(string) string, secret string) (*clusterEnvironment, error) {
	e := &clusterEnvironment{peers: splitList(strings.ToLower(getenv("ASHLAR_PEERS"))), secret: secret, rack: getenv("ASHLAR_RACK")}
	switch n := len(e.peers); {
	case n == 0:
		return nil, nil
	case n < clusterMembers || n > peersMax:
		return nil, invalid("ASHLAR_PEERS: want %d to %d names, not %d. Remove it for a single container", clusterMembers, peersMax, n)
	case secret == "":
		return nil, invalid("ASHLAR_CLUSTER_SECRET is not set: create one secret for all containers with `openssl rand -hex 32`")
	case e.rack != "" && !validDomain.MatchString(e.rack):
		return nil, invalid("ASHLAR_RACK %q: want letters, digits, dots, dashes and underscores", e.rack)
	}
	var names []string
	for _, peer := range e.peers {
		if !validDNSName.MatchString(peer) || len(peer) > 254 || net.ParseIP(peer) != nil {
			return nil, invalid("ASHLAR_PEERS: %q is not a DNS name. Use no IP address, scheme or port", peer)
		}
		if len(hostName(peer)) > hostNameMax {
			return nil, invalid("ASHLAR_PEERS: %q has more than %d characters before its first dot", peer, hostNameMax)
		}
		if slices.Contains(names, hostName(peer)) {
			return nil, invalid("ASHLAR_PEERS: two names begin with %q, which identifies a container", hostName(peer))
		}
		names = append(names, hostName(peer))
	}
	host, _ := os.Hostname() // an empty one is reported below
	name := hostName(strings.ToLower(cmp.Or(getenv("ASHLAR_NAME"), host)))
	if e.index = slices.Index(names, name); e.index < 0 {
		return nil, invalid("this container is named %q, which ASHLAR_PEERS does not list: add it, or set the hostname or ASHLAR_NAME", name)
	}
	return e, nil
}

func (e *clusterEnvironment) members() (all []client.Member) {
	for i, peer := range e.peers[:clusterMembers] {
		all = append(all, client.Member{Name: hostName(peer), Peer: "http://" + hostPort(peer, firstPeerPort+i), RPC: hostPort(peer, setup.UsualPorts.Placement)})
	}
	return all
}

// peerState is what a container tells the others, also before its services run.
type peerState struct {
	// New: neither its volume nor its disks have ever belonged to a cluster.
	New   bool `json:"new"`
	Ready bool `json:"ready"`
	// Member is that of its standing.
	Member bool `json:"member,omitempty"`
	// Leaving: AwaitSpare is waiting in it.
	Leaving bool `json:"leaving"`
	// Stopping: it has claimed the turn to stop, or has got the signal.
	Stopping bool `json:"stopping"`
	// Reaches: it has connected to the DNS name in the request.
	Reaches bool `json:"reaches"`

	name string
	err  error
}

// servePeers responds to holders of the cluster's certificates.
func (c *container) servePeers(ctx context.Context) error {
	claimStop(&c.Installer, false)
	c.established.Store(c.Record.Plan.ID != ashlar.ClusterID{})
	return c.listenForPeers(anyAddress(statePort), func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == standingPath || r.URL.Path == instructionPath {
			c.serveInstructions(w, r)
			return
		}
		state := peerState{New: !c.established.Load(), Ready: c.ready(r.Context()) == nil, Leaving: isLocked(leavingLock(c.Machine))}
		state.Member = c.standing.Load().Member
		state.Stopping = stopClaimed(c.Machine) || ctx.Err() != nil
		if name := r.URL.Query().Get("reach"); validDNSName.MatchString(name) {
			ctx, cancel := context.WithTimeout(r.Context(), peerTimeout/2)
			defer cancel()
			state.Reaches = askPeer(ctx, c.identity, name, "").err == nil
		}
		_ = json.NewEncoder(w).Encode(state) // the caller asks again
	})
}

func (c *container) listenForPeers(address string, handler http.HandlerFunc) (err error) {
	c.instructions = make(chan instruction, 1)
	c.noteStanding()
	if c.identity, err = wire.OpenIdentity(c.TLSDir(setup.DaemonService), "", setup.DaemonService.Role, nil); err != nil {
		return err
	}
	ln, err := net.Listen("tcp", address)
	if err == nil {
		c.serveHTTP(c.identity.Listen(ln), handler)
	}
	return err
}

func askPeer(ctx context.Context, id *wire.Identity, peer, reach string) (state peerState) {
	err := callPeer(ctx, id, peer, "/?reach="+reach, nil, &state)
	state.name, state.err = hostName(peer), err
	return state
}

// callPeer opens a new connection, so it uses the present DNS record. It posts the instruction, if
// there is one.
func callPeer(ctx context.Context, id *wire.Identity, peer, path string, o *instruction, result any) error {
	transport := &http.Transport{DisableKeepAlives: true, DialContext: func(_ context.Context, network, addr string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return id.Client(ctx, conn, addr, setup.DaemonService.Role)
	}}
	method, body := http.MethodGet, []byte(nil)
	if o != nil {
		method = http.MethodPost
		body, _ = json.Marshal(o) // it has only strings
	}
	req, err := http.NewRequestWithContext(ctx, method, "http://"+hostPort(peer, statePort)+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return err
	}
	return errors.Join(json.NewDecoder(io.LimitReader(resp.Body, instructionBytesMax)).Decode(result), resp.Body.Close())
}

// askPeers returns the states of all other containers.
func (c *container) askPeers(ctx context.Context, reach string) []peerState {
	e := c.env.cluster
	return askAll(ctx, c.identity, slices.Concat(e.peers[:e.index], e.peers[e.index+1:]), reach)
}

func askAll(ctx context.Context, id *wire.Identity, peers []string, reach string) []peerState {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	states := make([]peerState, len(peers))
	var all sync.WaitGroup
	for i, peer := range peers {
		all.Go(func() { states[i] = askPeer(ctx, id, peer, reach) })
	}
	all.Wait()
	return states
}

// allNew reports whether there is no cluster yet. A majority is not enough for that: the one
// container that does not respond may have the only copy of the data.
func allNew(others []peerState) (bool, error) {
	if slices.ContainsFunc(others, func(s peerState) bool { return s.err == nil && !s.New }) {
		return false, nil
	}
	for _, s := range others {
		if s.err != nil {
			return false, fmt.Errorf("this volume is empty, and %s may have a cluster's data. Start all of ASHLAR_PEERS, with the same ASHLAR_CLUSTER_SECRET (%w)", s.name, s.err)
		}
	}
	return true, nil
}

package placement

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

// A member whose directory is empty must not simply start. If it took part before, it has forgotten
// what it acknowledged and for whom it voted. Together with a member that is behind, it would make
// the quorum forget maps, and ids would be given out again. So it asks the others first:
//
//	all others are blank too              a new quorum: it starts
//	a majority is blank, the rest silent  the same, after birthPause
//	they have a map and know this member  rejected: `ashlar member replace`
//	they have a map, this member is new   it joins: receives everything, then votes
//	anything else                         it waits, and logs for what
const (
	askEvery   = 100 * time.Millisecond
	askTimeout = 500 * time.Millisecond
	// birthPause is how long a majority of new members waits for the others.
	birthPause = 4 * time.Second
	// waitLogEvery is how often a member says what it waits for.
	waitLogEvery = 10 * time.Second
	// rejectedWithin bounds how long a start waits for a rejection.
	rejectedWithin = 3 * time.Second
	// enterTimeout bounds the change of the quorum by which a member joins.
	enterTimeout = 5 * time.Second
)

// orRefused returns the member, unless the others reject it. If there is a quorum, that is known soon.
func (m *Member) orRefused(ctx context.Context) (*Member, error) {
	timer := time.NewTimer(rejectedWithin)
	defer timer.Stop()
	select {
	case <-m.settled:
		if m.engine() == nil && !isClosed(m.waiting) {
			<-m.done
			return nil, m.err
		}
	case <-m.waiting:
	case <-timer.C:
	case <-ctx.Done():
	}
	return m, nil
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// standing is another member's last response to a member without state.
type standing struct {
	name  string
	blank bool
	may   bool   // there is a quorum, which may be joined
	wait  string // why it cannot decide yet
	err   error  // a rejection
	// established: it has the map of a cluster with hosts.
	established bool
}

// enter starts the engine of a member without state once that is safe.
func (m *Member) enter() error {
	members, err := m.admission()
	if err != nil {
		return err
	}
	return m.begin(members)
}

// admission waits until the member may take part. It returns the members of the
// quorum that it joined, nil if there is none yet.
func (m *Member) admission() ([]*wire.QuorumMember, error) {
	ctx, cancel := context.WithCancel(m.ctx)
	defer cancel()
	heard := make(chan standing)
	for _, name := range m.cfg.names() {
		if name != m.cfg.Name {
			m.wg.Go(func() { m.ask(ctx, name, heard) })
		}
	}
	others, blank, responded := map[string]standing{}, map[string]bool{}, map[string]bool{}
	// A member that continues alone is a quorum, however many others are blank.
	established := m.cfg.JoinOnly
	seemsNew := sync.OnceFunc(func() { close(m.waiting) })
	began, said := time.Now(), time.Now().Add(birthPause-waitLogEvery)
	look := time.NewTicker(askEvery)
	defer look.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case s := <-heard:
			others[s.name] = s
			if s.err != nil {
				return nil, s.err
			}
			if s.blank {
				blank[s.name] = true
			}
			if s.blank || s.may {
				responded[s.name] = true
			}
			established = established || s.established
			if s.may && (established || !neverWas(len(m.cfg.Peers), len(blank))) {
				members, err := m.join(ctx, s.name)
				if err == nil || isRejection(err) {
					return members, err
				}
				others[s.name] = standing{name: s.name, wait: message(err)}
			}
		case now := <-look.C:
			m.away.look(now, false) // services must not wait here for a map that others have
		}
		if len(others) == len(m.cfg.Peers)-1 && !anyState(others) {
			seemsNew()
		}
		// One that has not responded may be a member that continues alone, and is still starting.
		waited := len(responded) == len(m.cfg.Peers)-1 || time.Since(began) >= birthPause
		isNew := neverWas(len(m.cfg.Peers), len(blank)) || !anyState(others) && len(blank) >= len(m.cfg.Peers)/2
		if waited && isNew && !established {
			return nil, m.cfg.New.checkSize()
		}
		if time.Since(said) >= waitLogEvery {
			said = time.Now()
			m.log.Warn("this member has no state, and waits to learn from the others whether it may take part", "dir", m.cfg.Dir, "others", describe(others))
		}
	}
}

// neverWas reports whether no quorum existed when this member started, given how many others were
// blank since. A majority would have had state, and among those only this member may have lost it. The
// others may have formed a quorum meanwhile.
func neverWas(members, blank int) bool { return blank > members-(members/2+1) }

func anyState(others map[string]standing) bool {
	for _, s := range others {
		if s.may || s.wait != "" {
			return true
		}
	}
	return false
}

func describe(others map[string]standing) string {
	var parts []string
	for name, s := range others {
		switch {
		case s.wait != "":
			parts = append(parts, name+": "+s.wait)
		case s.blank:
			parts = append(parts, name+": new too")
		default:
			parts = append(parts, name+": silent")
		}
	}
	return strings.Join(parts, "; ")
}

// ask keeps asking a member, and passes on each response, until ctx ends.
func (m *Member) ask(ctx context.Context, name string, heard chan<- standing) {
	for first := true; ctx.Err() == nil; first = false {
		select {
		case heard <- m.askOnce(ctx, name, !first):
		case <-ctx.Done():
		}
		ashlar.Sleep(ctx, askEvery)
	}
}

// askOnce waits for a connection if it is told to.
func (m *Member) askOnce(ctx context.Context, name string, connect bool) standing {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	s := standing{name: name}
	rpc, err := m.peer(name)
	if err != nil {
		return s
	}
	reply, err := rpc.Join(ctx, &wire.JoinRequest{Name: m.cfg.Name, Peer: m.cfg.peer(m.cfg.Name)}, grpc.WaitForReady(connect))
	switch {
	case isRejection(err):
		s.err = m.rejectionError(err)
	case status.Code(err) == codes.Unimplemented:
		s.wait = "it runs a release before version 6: " + topology.UpgradeAdvice
	case err != nil: // silent
	default:
		s.blank, s.wait, s.established = reply.GetBlank(), reply.GetWait(), reply.GetEstablished()
		s.may = !s.blank && s.wait == ""
	}
	return s
}

// join adds this member to the quorum as a learner, which does not vote yet.
func (m *Member) join(ctx context.Context, by string) ([]*wire.QuorumMember, error) {
	ctx, cancel := context.WithTimeout(ctx, enterTimeout)
	defer cancel()
	rpc, err := m.peer(by)
	if err != nil {
		return nil, err
	}
	reply, err := rpc.Join(ctx, &wire.JoinRequest{Name: m.cfg.Name, Peer: m.cfg.peer(m.cfg.Name), Enter: true})
	switch {
	case isRejection(err):
		return nil, m.rejectionError(err)
	case err != nil:
		return nil, err
	case len(reply.GetMembers()) == 0:
		return nil, errors.New(cmp.Or(reply.GetWait(), "it did not admit this member"))
	}
	m.log.Info("this member joins the quorum and receives its state", "by", by)
	return reply.GetMembers(), nil
}

func isRejection(err error) bool {
	return err != nil && wire.Kind(err) == ashlar.Denied
}

// message returns a member's error message without gRPC's prefix.
func message(err error) string { return status.Convert(err).Message() }

func (m *Member) rejectionError(err error) error {
	return ashlar.E("placement: start", m.cfg.Name, ashlar.Denied, fmt.Errorf("there is no state in %s, and %s", m.cfg.Dir, message(err)))
}

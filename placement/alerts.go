package placement

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"ashlar"
	"ashlar/placement/alert"
	"ashlar/placement/health"
	"ashlar/placement/internal/alerter"
	"ashlar/placement/state"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

// keyAlerts has the settings and mutes.
const keyAlerts = "ashlar-alerts"

const alertsOp = "placement: alerts"

func (m *Member) newAlerter() *alerter.Alerter {
	return alerter.New(alerter.Config{Name: m.cfg.Name, Dir: m.cfg.Dir, Log: m.log, Keyring: m.cfg.Keyring, Transport: m.cfg.AlertTransport}, alertQuorum{Member: m})
}

// alertQuorum is the quorum as the alerter of a member sees it.
type alertQuorum struct {
	*Member
	// record, unless it is nil, is written in the transaction of Store.
	record *command
}

func (q alertQuorum) Load(ctx context.Context) (value []byte, revision int64, err error) {
	if q.engine() == nil && !q.Leads() { // LeadAlone has no engine
		return nil, 0, ashlar.E(alertsOp, "", ashlar.Unavailable, errNoLeader)
	}
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	got, err := q.cli.Get(ctx, keyAlerts, clientv3.WithSerializable())
	if err != nil {
		return nil, 0, ashlar.E(alertsOp, "", ashlar.Unavailable, err)
	}
	if len(got.Kvs) == 0 {
		return nil, 0, nil
	}
	return got.Kvs[0].Value, got.Kvs[0].ModRevision, nil
}

func (q alertQuorum) Store(ctx context.Context, value []byte, revision int64) error {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	txn, err := q.cli.Txn(ctx).
		If(clientv3.Compare(clientv3.ModRevision(keyAlerts), "=", revision)).
		Then(q.record.with(clientv3.OpPut(keyAlerts, string(value)))...).
		Commit()
	if err == nil && !txn.Succeeded {
		err = errors.New("another command has changed the alerts meanwhile: try again")
	}
	if err != nil {
		return ashlar.E(alertsOp, "", ashlar.Unavailable, err)
	}
	q.record.settle()
	return nil
}

func (q alertQuorum) Level() topology.Level {
	if m := q.Map(); m != nil {
		return m.Level
	}
	return 0
}

func (q alertQuorum) Encrypts() bool { return q.Map().HidesNames() }

func (q alertQuorum) Copy() string {
	if m := q.Map(); m != nil {
		return m.Alerts
	}
	return ""
}

func (q alertQuorum) SetCopy(ctx context.Context, settings string) error {
	m, sched := q.Map(), q.sched.Load()
	// Unless TLS is required, any caller gets the map.
	if settings != "" && (!m.HidesNames() || !q.cfg.identity.Required()) {
		settings = topology.AlertsWithheld
	}
	if sched == nil || !m.Formed() || m.Alerts == settings {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	_, err := sched.obey(ctx, func(s *state.Machine) error {
		s.SetAlerts(settings)
		return nil
	})
	return err
}

func (q alertQuorum) Exchange(ctx context.Context, share []byte) (replies [][]byte, silent []string) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	others := q.otherNames()
	got, errs := make([]*wire.AlertShare, len(others)), make([]error, len(others))
	var wg sync.WaitGroup
	for i, name := range others {
		conn, err := q.peerConn(name)
		errs[i] = err
		if err == nil {
			wg.Go(func() { got[i], errs[i] = wire.NewAlertsClient(conn).ShareAlerts(ctx, &wire.AlertShare{Share: share}) })
		}
	}
	wg.Wait()
	for i, name := range others {
		if errs[i] == nil {
			replies = append(replies, got[i].GetShare())
		} else if status.Code(errs[i]) != codes.Unimplemented {
			silent = append(silent, name)
		}
	}
	return replies, silent
}

func (q alertQuorum) Relay(ctx context.Context, member string, request []byte) error {
	conn, err := q.peerConn(member)
	if err == nil {
		_, err = wire.NewAlertsClient(conn).RelayAlert(ctx, &wire.AlertShare{Share: request})
	}
	return err
}

func (q alertQuorum) View(ctx context.Context, ageMax time.Duration) alerter.View {
	if sched := q.sched.Load(); sched != nil {
		if v, err := sched.alertView(ageMax); err == nil {
			return v
		}
	}
	// There is no leader, or it runs a release without alerts.
	s, v := &service{m: q.Member}, alerter.View{Map: q.Map()}
	reply, err := s.Status(ctx, &wire.StatusRequest{})
	if err != nil || json.Unmarshal(reply.GetStatus(), &v.Status) != nil {
		v.Status = health.WithoutMap(q.cfg.Cluster, len(q.names()))
		q.explainQuorum(&v.Status)
		v.Status = q.worded(v.Status)
	}
	if hosts, err := s.Hosts(ctx, &wire.HostsRequest{}); err == nil {
		_ = json.Unmarshal(hosts.GetHosts(), &v.Hosts) // without them, the view counts as incomplete
	}
	return v
}

// alertView reuses the last status, unless that is older than ageMax.
func (s *scheduler) alertView(ageMax time.Duration) (alerter.View, error) {
	if last := s.verdict.last.Load(); last == nil || time.Since(last.facts.Now) >= ageMax {
		if _, err := s.judge(); err != nil {
			return alerter.View{}, err
		}
	}
	s.verdict.Lock()
	defer s.verdict.Unlock()
	last := s.verdict.last.Load()
	st := s.verdict.walked.WithAllSubjects(last.status, last.facts)
	return alerter.View{Status: s.m.worded(st), Hosts: health.Hosts(last.m, last.facts), Map: last.m}, nil
}

func alertsReply(st alert.Status, err error) (*wire.AlertsReply, error) {
	if err != nil {
		return nil, err
	}
	text, err := json.Marshal(st)
	return &wire.AlertsReply{Status: text}, err
}

// SetAlerts changes the settings. The audit record has only their keys.
func (s *service) SetAlerts(ctx context.Context, req *wire.SetAlertsRequest) (*wire.AlertsReply, error) {
	return atLeader(ctx, s, alertsOp, wire.Alerts_SetAlerts_FullMethodName, req, &req.Forwarded, forwardMapTimeout, func(*scheduler) (*wire.AlertsReply, error) {
		var changes alert.Settings
		if json.Unmarshal(req.GetChanges(), &changes) != nil {
			return nil, ashlar.E(alertsOp, "", ashlar.Invalid, errors.New("the settings are not a JSON object of strings"))
		}
		if s.record != nil {
			s.record.Details["settings"] = shorten(strings.Join(slices.Sorted(maps.Keys(changes)), ","))
		}
		return alertsReply(s.m.alerts.Set(ctx, alertQuorum{s.m, s.record}, changes, req.GetReplace()))
	})
}

// MuteAlert starts or ends a mute.
func (s *service) MuteAlert(ctx context.Context, req *wire.MuteAlertRequest) (*wire.AlertsReply, error) {
	return atLeader(ctx, s, alertsOp, wire.Alerts_MuteAlert_FullMethodName, req, &req.Forwarded, forwardMapTimeout, func(*scheduler) (*wire.AlertsReply, error) {
		p := alert.Problem{Code: req.GetCode(), Subject: req.GetSubject()}
		if req.GetEnd() {
			return alertsReply(s.m.alerts.Unmute(ctx, alertQuorum{s.m, s.record}, p))
		}
		return alertsReply(s.m.alerts.Mute(ctx, alertQuorum{s.m, s.record}, p, time.Duration(req.GetDurationNanos())))
	})
}

// AlertStatus is the leader's view, or else this member's.
func (s *service) AlertStatus(ctx context.Context, req *wire.AlertStatusRequest) (*wire.AlertsReply, error) {
	own := func(*scheduler) (*wire.AlertsReply, error) { return alertsReply(s.m.alerts.Status(ctx), nil) }
	if reply, err := atLeader(ctx, s, alertsOp, wire.Alerts_AlertStatus_FullMethodName, req, &req.Forwarded, storeTimeout, own); err == nil {
		return reply, nil
	}
	return own(nil)
}

// TestAlert sends a test message, or passes the call on to the member that is to send it.
func (s *service) TestAlert(ctx context.Context, req *wire.TestAlertRequest) (*wire.AlertsReply, error) {
	from := cmp.Or(req.GetMember(), s.m.Leader(), s.m.cfg.Name)
	own := func() (*wire.AlertsReply, error) {
		reply, err := alertsReply(s.m.alerts.Test(ctx))
		return reply, wire.Status(err)
	}
	if req.GetForwarded() || from == s.m.cfg.Name {
		return own()
	}
	if !s.m.has(from) {
		return nil, wire.Status(ashlar.E(alertsOp, "", ashlar.Invalid, fmt.Errorf("there is no member %q: see `ashlar member list`", from)))
	}
	conn, err := s.m.peerConn(from)
	if err != nil {
		return nil, wire.Status(ashlar.E(alertsOp, from, ashlar.Unavailable, err))
	}
	reply, err := wire.NewAlertsClient(conn).TestAlert(s.record.forward(ctx), &wire.TestAlertRequest{Forwarded: true})
	if status.Code(err) == codes.Unimplemented && req.GetMember() == "" { // such a leader sends no real alerts either
		return own()
	}
	return reply, err
}

// ShareAlerts responds to another member's Exchange.
func (s *service) ShareAlerts(_ context.Context, req *wire.AlertShare) (*wire.AlertShare, error) {
	return &wire.AlertShare{Share: s.m.alerts.Share(req.GetShare())}, nil
}

// RelayAlert responds to another member's Relay.
func (s *service) RelayAlert(ctx context.Context, req *wire.AlertShare) (*wire.AlertShare, error) {
	return &wire.AlertShare{}, wire.Status(s.m.alerts.Relay(ctx, req.GetShare()))
}

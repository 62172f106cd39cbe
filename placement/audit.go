package placement

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/time/rate"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"ashlar"
	"ashlar/placement/internal/auditpb"
	"ashlar/placement/wire"
)

const (
	// keyAudit and a request id is the key of a record that no gateway has collected yet.
	keyAudit = "ashlar-audit/"
	// callerHeader has the actor and the source of a command that a member forwards.
	callerHeader = "ashlar-caller-bin"

	collectMax, auditTextMax = 32, 1024
	// A member records rejectionsBurst rejected commands at once, and then one a minute.
	rejectionsBurst = 200
)

// unaudited are the calls that change nothing, or by which services report and renew. Any other is recorded.
var unaudited = strings.Fields("Heartbeat Status Ping Shards Hosts History Join Plan Moves Renew OkToStop Members CollectAudit ReadMark AlertStatus ShareAlerts RelayAlert SetDiskKeys")

// command is the audit record of a call, in the format of s3gw/audit. Its methods accept nil.
type command struct {
	Time     time.Time         `json:"time"`
	Request  string            `json:"request"`
	Actor    string            `json:"actor"`
	Source   string            `json:"source"`
	Via      string            `json:"via"`
	Action   string            `json:"action"`
	Resource string            `json:"resource,omitempty"`
	Result   string            `json:"result"`
	Details  map[string]string `json:"details"`
	Lost     int64             `json:"lost,omitempty"`

	// settled says that the record is stored, or left to the leader.
	settled bool
}

// with adds the record to the operations of a transaction.
func (c *command) with(ops ...clientv3.Op) []clientv3.Op {
	if c == nil || c.settled {
		return ops
	}
	c.Time = time.Now()
	value, _ := json.Marshal(c) // strings and the present time
	return append(ops, clientv3.OpPut(keyAudit+c.Request, string(value)))
}

func (c *command) settle() {
	if c != nil {
		c.settled = true
	}
}

// forward leaves the record to the leader, and tells it who called.
func (c *command) forward(ctx context.Context) context.Context {
	if c == nil {
		return ctx
	}
	c.settle()
	return metadata.AppendToOutgoingContext(ctx, callerHeader, c.Actor, callerHeader, c.Source)
}

// auditRecord completes the record that is stored with the map of an order. It returns nil if the order
// is not audited, or has failed: finish records a rejection.
func (o *order) auditRecord() *command {
	if o.command == nil || o.err != nil {
		return nil
	}
	o.command.Resource, o.command.Details["Summary"] = shorten(cmp.Or(o.event.Subject, o.command.Resource)), shorten(o.event.Text)
	return o.command
}

func shorten(text string) string {
	if len(text) > auditTextMax {
		return text[:auditTextMax-len("...")] + "..."
	}
	return text
}

// auditor records a member's commands, and hands the records to gateways.
type auditor struct {
	auditpb.UnimplementedAuditServer
	m          *Member
	rejections *rate.Limiter
	lost       atomic.Int64
}

func newAuditor(m *Member) *auditor {
	return &auditor{m: m, rejections: rate.NewLimiter(rate.Every(time.Minute), rejectionsBurst)}
}

// RegisterService implements grpc.ServiceRegistrar for a *service. It adds that to the member's server,
// and audits its commands.
func (a *auditor) RegisterService(desc *grpc.ServiceDesc, impl any) {
	audited := *desc
	audited.Methods = slices.Clone(desc.Methods)
	for i, method := range desc.Methods {
		if !slices.Contains(unaudited, method.MethodName) {
			audited.Methods[i].Handler = a.handlerOf(method)
		}
	}
	a.m.server.RegisterService(&audited, impl)
}

// handlerOf serves each call with a service of its own, which has the call's record. The record begins
// before the server's interceptor checks the roles, so that denials are recorded too.
func (a *auditor) handlerOf(method grpc.MethodDesc) grpc.MethodHandler {
	return func(_ any, ctx context.Context, decode func(any) error, checkRoles grpc.UnaryServerInterceptor) (any, error) {
		s := &service{m: a.m}
		intercept := func(ctx context.Context, req any, info *grpc.UnaryServerInfo, serve grpc.UnaryHandler) (reply any, err error) {
			s.record = a.begin(ctx, method.MethodName, req)
			if checkRoles == nil { // a cluster without certificates
				reply, err = serve(ctx, req)
			} else {
				reply, err = checkRoles(ctx, req, info, serve)
			}
			a.finish(ctx, s.record, req, reply, err)
			return reply, err
		}
		return method.Handler(s, ctx, decode, intercept)
	}
}

// finish writes the record of a call, unless one of its transactions has.
func (a *auditor) finish(ctx context.Context, c *command, req, reply any, err error) {
	switch reason := rejection(reply, err); {
	case c.settled, err != nil && wire.Kind(err) == ashlar.Unavailable: // the client asks another member
	case reason == "":
		if changesElsewhere(req) {
			a.store(ctx, c)
		}
	case a.rejections.Allow():
		c.Result, c.Details["Reason"] = "Rejected", shorten(reason)
		a.store(ctx, c)
	default:
		a.lost.Add(1)
	}
}

func (a *auditor) begin(ctx context.Context, method string, req any) *command {
	c := a.command("unauthenticated", "cluster:"+method)
	c.Source, c.Details = hostOnly(wire.CallerAddr(ctx)), plainFields(req)
	c.Resource = c.Details["name"]
	conn, who := wire.Caller(ctx), wire.Subject{}
	if conn != nil {
		c.Actor = string(wire.RoleJoiner) // who signs its own certificate, and can name anybody in it
		if (wire.Rules{method: wire.Roles}).Check(method, conn) == nil {
			who, _ = wire.SubjectOf(conn.PeerCertificates[0]) // Check has read it
			c.Actor = who.String()
		}
	}
	if caller := metadata.ValueFromIncomingContext(ctx, callerHeader); len(caller) == 2 {
		if who.Role == wire.RolePlacement {
			c.Actor = shorten(caller[0])
		}
		if who.Role == wire.RolePlacement || conn == nil {
			c.Source = shorten(caller[1])
		}
	}
	return c
}

func (a *auditor) command(actor, action string) *command {
	return &command{Request: ashlar.NewID().String(), Actor: actor, Via: a.m.cfg.Name, Action: action, Result: "OK"}
}

// plainFields returns the strings and numbers of a message. Keys and certificates are bytes, and stay out.
func plainFields(message any) map[string]string {
	fields := map[string]string{}
	message.(proto.Message).ProtoReflect().Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch name := string(f.Name()); {
		case f.Kind() == protoreflect.BytesKind, f.Kind() == protoreflect.MessageKind, name == "forwarded":
		case f.IsList():
			var items []string
			for i := range min(v.List().Len(), auditTextMax) {
				items = append(items, v.List().Get(i).String())
			}
			fields[name] = shorten(strings.Join(items, ","))
		default:
			fields[name] = shorten(v.String())
		}
		return true
	})
	return fields
}

// rejection returns why a command was not carried out, if it was not.
func rejection(reply any, err error) string {
	if err != nil {
		return cmp.Or(message(err), fmt.Sprint(err))
	}
	if drain, ok := reply.(*wire.DrainReply); ok && drain.GetEpoch() == 0 {
		return "the other disks cannot take the data with the same redundancy"
	}
	fields := plainFields(reply)
	return cmp.Or(fields["rejected"], fields["refused"], fields["stale"])
}

// changesElsewhere reports whether a call has an effect outside the map and the roster. Any other
// that has written neither was a repetition.
func changesElsewhere(req any) bool {
	switch req := req.(type) {
	case *wire.EnrollRequest, *wire.ReplaceRequest, *wire.BackedUpRequest, *wire.TestAlertRequest:
		return true
	case *wire.JoinServerRequest:
		return len(req.GetRequests()) > 0
	}
	return false
}

// store writes a record by itself. Without a quorum it is counted as lost.
func (a *auditor) store(ctx context.Context, c *command) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), forwardTimeout)
	defer cancel()
	err := errNoLeader
	if a.m.engine() != nil && a.m.Leader() != "" {
		lost := a.command("ashlar", "audit:RecordsLost")
		lost.Lost = a.lost.Swap(0)
		lost.settled = lost.Lost == 0
		if _, err = a.m.cli.Txn(ctx).Then(c.with(lost.with()...)...).Commit(); err != nil {
			a.lost.Add(lost.Lost)
		}
	}
	if err != nil && c != nil {
		a.lost.Add(1)
		a.m.log.Info("a command is missing from the audit log", "action", c.Action, "actor", c.Actor, "name", c.Resource, "error", err)
	}
}

// CollectAudit writes only if there is something to drop.
func (a *auditor) CollectAudit(ctx context.Context, req *auditpb.CollectAuditRequest) (*auditpb.CollectAuditReply, error) {
	if a.m.engine() == nil || a.m.Leader() == "" {
		return nil, errNoMajority
	}
	if a.lost.Load() > 0 && a.rejections.Allow() {
		a.store(ctx, nil)
	}
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	got, err := a.m.cli.Get(ctx, keyAudit, clientv3.WithPrefix(), clientv3.WithSort(clientv3.SortByCreateRevision, clientv3.SortAscend), clientv3.WithLimit(2*collectMax))
	reply, drops := &auditpb.CollectAuditReply{}, []clientv3.Op(nil)
	for i := 0; err == nil && i < len(got.Kvs); i++ {
		if key := string(got.Kvs[i].Key); slices.Contains(req.GetCollected(), key[len(keyAudit):]) {
			drops = append(drops, clientv3.OpDelete(key))
		} else if len(reply.Records) < collectMax {
			reply.Records = append(reply.Records, got.Kvs[i].Value)
		}
	}
	if len(drops) > 0 {
		_, err = a.m.cli.Txn(ctx).Then(drops...).Commit()
	}
	if err != nil {
		return nil, wire.Status(ashlar.E("placement: collect audit records", a.m.cfg.Name, ashlar.Unavailable, err))
	}
	return reply, nil
}

package placement_test

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"ashlar"
	"ashlar/placement/client"
	"ashlar/placement/wire"
)

func TestEveryCommandIsAudited(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a quorum with TLS")
	}
	t.Parallel()
	q := prepareQuorum(t, 3, newCluster())
	issue := certify(t, q)
	for i := range q.configs {
		q.start(i)
	}
	follower := q.addrs()[(q.leader()+1)%3]
	gateway := q.secureClient(identify(t, issue(wire.RoleGateway, "g1"), ""))
	var collected []string
	collect := func() (all []string) {
		var found [][]byte
		eventually(t, "records are collected", func() bool {
			var err error
			found, err = gateway.CollectAudit(t.Context(), collected)
			return err == nil
		})
		collected = nil
		for _, value := range found {
			var r struct{ Request, Actor, Source, Action, Result string }
			if err := json.Unmarshal(value, &r); err != nil {
				t.Fatal(err)
			}
			collected, all = append(collected, r.Request), append(all, strings.Join([]string{r.Actor, r.Source, r.Action, r.Result}, " "))
		}
		return all
	}

	operator, err := client.New(client.Config{Members: []string{follower}, Identity: identify(t, issue(wire.RoleOperator, "ann"), "")})
	if err != nil {
		t.Fatal(err)
	}
	defer operator.Close()
	for range 2 { // the repetition changes nothing
		eventually(t, "moves are paused", func() bool {
			_, err := operator.PauseMoves(t.Context(), true)
			return err == nil
		})
	}
	if _, err := operator.CollectAudit(t.Context(), nil); !ashlar.Is(err, ashlar.Denied) {
		t.Errorf("an operator collects records: %v", err)
	}
	got := slices.DeleteFunc(collect(), func(r string) bool { return strings.HasSuffix(r, "Rejected") }) // until the leader knows the members' levels
	if !slices.Equal(got, []string{"ashlar://test/operator/ann 127.0.0.1 cluster:SetMoves OK"}) {
		t.Errorf("a forwarded command left %q", got)
	}

	host := identify(t, issue(wire.RoleStorage, "a1"), "")
	conn, err := grpc.NewClient(follower, grpc.WithTransportCredentials(host.Credentials(wire.RolePlacement)), grpc.WithNoProxy())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	routine := strings.Fields("Heartbeat Join Renew Ping Status Shards Hosts History Plan Moves OkToStop Members AlertStatus ShareAlerts RelayAlert")
	for _, service := range []grpc.ServiceDesc{wire.Placement_ServiceDesc, wire.Maintenance_ServiceDesc, wire.Membership_ServiceDesc, wire.Disks_ServiceDesc, wire.Alerts_ServiceDesc} {
		for _, m := range service.Methods {
			err := conn.Invoke(t.Context(), "/"+service.ServiceName+"/"+m.MethodName, &wire.PingRequest{}, &wire.PingRequest{})
			want := []string{"ashlar://test/storage/a1 127.0.0.1 cluster:" + m.MethodName + " Rejected"}
			if slices.Contains(routine, m.MethodName) {
				want = nil
			}
			if got := collect(); !slices.Equal(got, want) {
				t.Errorf("%s (%v) left %q", m.MethodName, err, got)
			}
		}
	}
}

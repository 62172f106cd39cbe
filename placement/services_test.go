package placement_test

import (
	"context"
	"reflect"
	"slices"
	"sync"
	"testing"
	"time"

	"ashlar/internal/memorytest"
	"ashlar/placement/client"
	"ashlar/placement/health"
	"ashlar/placement/pki"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
	"ashlar/systemd/metrics"
)

// TestServices: the status has the version of everybody, also of a gateway that watches through
// another member than the leader. A gateway's certificate is late until it is renewed.
func TestServices(t *testing.T) {
	t.Parallel()
	q := prepareQuorum(t, 3, newCluster())
	certify(t, q)
	for i := range q.configs {
		q.configs[i].Version, q.configs[i].TLSMode = "2.0", wire.TLSPrefer
		q.start(i)
	}
	for _, m := range q.members {
		await(t, m.Ready(), m.Name()+" is ready")
	}
	newHost(1, 1, 1).live(q) // says no version
	follower := q.addrs()[(q.leader()+1)%3]

	ca, err := pki.OpenAuthority(q.configs[0].TLSDir)
	if err != nil {
		t.Fatal(err)
	}
	files, err := ca.Issue(wire.RoleGateway, "g1", time.Now().Add(-pki.Life*7/10), pki.Life)
	dir := memorytest.Dir(t)
	if err == nil {
		err = files.Save(dir, false)
	}
	if err != nil {
		t.Fatal(err)
	}
	id := identify(t, dir, "")
	gateway, err := client.New(client.Config{Members: []string{follower}, Identity: id, Service: health.Service{Role: string(wire.RoleGateway), Name: "g1", Version: "1.9"}})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { gateway.Run(ctx) })
	t.Cleanup(func() { cancel(); wg.Wait(); gateway.Close() })

	var st health.Status
	want := []health.Version{
		{Version: metrics.Release("2.0"), FeatureLevel: topology.CurrentLevel(), Services: map[string][]string{"placement": {"p1", "p2", "p3"}}},
		{Version: "1.9", FeatureLevel: topology.CurrentLevel(), Services: map[string][]string{"gateway": {"g1"}}},
		{FeatureLevel: topology.CurrentLevel(), Services: map[string][]string{"storage": {"b1"}}},
	}
	late := func(c health.Code) bool { return c.Code == health.CertificateEnds }
	for deadline := time.Now().Add(patience); !reflect.DeepEqual(st.Versions, want) || !slices.ContainsFunc(st.Codes, late); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("%+v\nwant %+v, and a certificate that ends; codes: %+v", st.Versions, want, st.Codes)
		}
		st, _ = gateway.Status(ctx)
	}
	if i := slices.IndexFunc(st.Codes, late); st.Codes[i].Subject != "gateway g1" {
		t.Errorf("%+v", st.Codes[i])
	}
	reply, err := gateway.Renew(ctx)
	if err == nil {
		err = id.Take(reply)
	}
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, "the quorum knows of the new certificate", func() bool {
		st, err := gateway.Status(ctx)
		return err == nil && reflect.DeepEqual(st.Versions, want) && !slices.ContainsFunc(st.Codes, late)
	})
}

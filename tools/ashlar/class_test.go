package main

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"ashlar"
	quorum "ashlar/placement"
	placement "ashlar/placement/client"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/tools/internal/cli/exit"
)

// heldPort returns a loopback port that belongs to the test.
func heldPort(t *testing.T) string {
	addr, release, err := quorum.HoldPort()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(release)
	return addr[strings.LastIndex(addr, ":")+1:]
}

// oneMember starts a quorum of one member, and forms a cluster of 2+2 from the heartbeats of a
// host with four SSDs and eight hard disks. It returns the member's address.
func oneMember(t *testing.T) string {
	rpc := "127.0.0.1:" + heldPort(t)
	m, err := quorum.Start(context.Background(), quorum.Config{
		Name: "p1", Dir: t.TempDir(), Cluster: "test", Peers: map[string]string{"p1": "http://127.0.0.1:" + heldPort(t)}, RPC: map[string]string{"p1": rpc}, SharePorts: true,
		New: quorum.NewCluster{Large: ashlar.Code{K: 2, M: 2}, Groups: 8, Shards: 4, ExpectHosts: 1, DownAfter: quorum.Duration(time.Minute)},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(m.Stop)
	c, err := placement.New(placement.Config{Members: []string{rpc}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	var r placement.Report
	for d := range 12 {
		drive := health.Drive{Medium: []topology.Medium{topology.MediumSSD, topology.MediumHDD}[min(d/4, 1)]}
		r.Disks = append(r.Disks, placement.Disk{ID: ashlar.DiskID{byte(d + 1)}, Name: fmt.Sprintf("a1/d%02d", d+1), CapacityBytes: 1 << 40, Drive: drive})
	}
	go c.Run(t.Context())
	go c.Heartbeat(t.Context(), placement.Self{Name: "a1", Zone: "a", Boot: ashlar.BootID{1}}, 200*time.Millisecond, func() placement.Report { return r })
	if _, err := c.Wait(t.Context(), (*topology.Map).Formed); err != nil {
		t.Fatal(err)
	}
	return rpc
}

// commandStep is a command, its exit code, and a part of its output with single spaces.
type commandStep struct {
	args string
	code int
	says string
}

func runSteps(t *testing.T, member string, steps []commandStep) {
	t.Helper()
	for _, s := range steps {
		// What the leader knows may be a moment old.
		for end := time.Now().Add(20 * time.Second); ; time.Sleep(50 * time.Millisecond) {
			out, code := ashlarRun(t, append(strings.Fields(s.args), "--placement", member)...)
			if code == s.code && strings.Contains(strings.Join(strings.Fields(out), " "), s.says) {
				break
			}
			if lags := strings.Contains(s.args, "list") || s.args == "status"; !lags || time.Now().After(end) {
				t.Fatalf("ashlar %s: exit code %d, want %d and %q:\n%s", s.args, code, s.code, s.says, out)
			}
		}
	}
}

func TestCommandsThatChangeTheCluster(t *testing.T) {
	member := oneMember(t)
	runSteps(t, member, []commandStep{{"class set STANDARD --code 2+2", 0, "get 2+2"}})
	t.Run("class", func(t *testing.T) {
		runSteps(t, member, []commandStep{
			{"class list", 0, "STANDARD any 2+2 16MiB 1+2 on any, up to 1MiB"},
			{"class set STANDARD", exit.Usage, "nothing to change"},
			{"class set COLD --code 4+2", exit.Usage, "there is no class COLD"},
			{"class set STANDARD --medium tape", exit.Usage, "want ssd, hdd or any"},
			{"class set STANDARD --stripe-size 8GiB", exit.Usage, "out of range"},
			{"class set STANDARD --code 16+4", exit.Rejected, "needs 20 disks, and 12 are online"},
			{"class set STANDARD --code 3+1", exit.Rejected, "--accept-less-redundancy"},
			{"class set STANDARD --code 8+4", 0, "Next: ashlar plan"},
			{"class list", 0, "STANDARD may still have stripes of 2+2"},
			{"class create cold --medium hdd --code 6+2 --small-medium ssd", 0, "COLD get 6+2 on hard disks in stripes of 16MiB, and 1+2 on SSDs up to 1MiB"},
			{"class create COLD --code 4+2", exit.Rejected, "exists"},
			{"class list --json", 0, `{"name":"COLD","medium":"hdd","small_medium":"ssd","code":"6+2"`},
			{"status", 0, "COLD: 6+2 on hdd, small objects 1+2 on ssd; survives any 2 disks"},
			{"class create FAST --medium ssd --code 3+2", exit.Rejected, "needs 5 disks, and 4 are online"},
			{"disk medium --set ssd", exit.Usage, "names of disks or hosts"},
			{"disk medium a1/d05 --set ssd", exit.Rejected, "class COLD (hdd) tolerates the loss of 2 disks"},
			{"disk medium a1/d05 --set ssd --accept-less-redundancy", 0, "SOURCE a1/d05 ssd operator"},
			{"class create FAST --medium ssd --code 3+2 --json", 0, `"name":"FAST"`},
			{"disk medium a1 --set auto --accept-less-redundancy", 0, "a1/d05 hdd host"},
		})
	})
	t.Run("settings", func(t *testing.T) {
		runSteps(t, member, []commandStep{
			{"settings", 0, "bucket-shards 1 new buckets"},
			{"settings set colour red", exit.Usage, "there is no setting"},
			{"settings set expect-hosts 5", exit.Rejected, "only says when to form the cluster"},
			{"settings set small 1+3", 0, "small is 1+3 now"},
			{"settings set large 4+1", exit.Rejected, "--accept-less-redundancy"},
			{"settings set stripe-bytes 32MiB", 0, "is 32MiB now"},
			{"settings set small-max-bytes 4GiB", exit.Usage, "out of range"},
			{"settings set groups 4", exit.Usage, "not merged"},
			{"settings set groups 32", 0, "groups is 32 now"},
			{"settings set bucket-shards 5", exit.Usage, "want 1 to 4"},
			{"settings set bucket-shards 2", 0, "is 2 now"},
			{"settings set shards 4", 0, "shards is 4 now"},
			{"settings set down-after 1s", exit.Usage, "want 2s to 1m0s"},
			{"settings set out-after 30s", exit.Usage, "want 1m0s (down-after)"},
			{"settings set down-after 50s", 0, "is 50s now"},
			{"settings set out-after 2h --json", 0, `{"key":"out-after","value":"2h0m0s"`},
		})
	})
	t.Run("member", func(t *testing.T) {
		runSteps(t, member, []commandStep{
			{"member list", 0, "PEER p1 "},
			{"member remove p1", exit.Rejected, "the last placement member"},
			{"member add p2 127.0.0.1:7102", exit.Usage, "--peer-port"},
			{"member add p2 127.0.0.1 --peer-port " + heldPort(t) + " --rpc-port " + heldPort(t), 0, `join-only = true tls-mode = "off" [peers] "p1" = "http://127.0.0.1:`},
			{"member list --json", 0, `"p2"`},
			{"member remove p2", 0, "p2 is no longer a member"},
		})
		if out, _ := ashlarRun(t, "member", "list", "--placement", member); strings.Contains(out, "p2") {
			t.Errorf("after the removal:\n%s", out)
		}
	})
}

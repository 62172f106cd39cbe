package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"ashlar"
	"ashlar/internal/integrationtest"
	"ashlar/placement/topology"
	"ashlar/s3gw/audit"
	"ashlar/segment/segmenttest"
	"ashlar/tools/dev"
	"ashlar/tools/internal/cli/exit"
)

// auditedCommands are run in this order. Each must leave one record with this action and result.
const auditedCommands = `
audit set --bucket audit-log --keep-for 1d | ashlar:SetAuditSettings OK
bucket create photos | s3:CreateBucket OK
audit requests photos on | ashlar:SetAuditSettings OK
bucket set photos reads=stale | ashlar:PutBucketReads OK
bucket quota photos --max-objects 5 | ashlar:SetBucketQuota OK
bucket ack photos all | ashlar:SetBucketAck OK
bucket compression photos off | ashlar:SetBucketCompression OK
changes photos --start | ashlar:SetBucketChanges OK
find photos --start | ashlar:SetBucketSearch OK
replication resync photos | ashlar:ResyncReplication ReplicationConfigurationNotFoundError
user create ann | iam:CreateUser OK
key create ann --id annkey --secret-file TMP/secret | iam:ImportAccessKey OK
key deactivate ann annkey | iam:UpdateAccessKey OK
key activate ann annkey | iam:UpdateAccessKey OK
key delete ann annkey | iam:DeleteAccessKey OK
policy create all TMP/policy | iam:CreatePolicy OK
policy attach all --user ann | iam:AttachUserPolicy OK
policy detach all --user ann | iam:DetachUserPolicy OK
policy delete all | iam:DeletePolicy OK
user delete ann | iam:DeleteUser OK
account create lab | ashlar:ManageAccount OK
account set lab --max-bytes 1GB | ashlar:ManageAccount OK
limit set account lab --requests-per-second 5 | ashlar:SetLimit OK
account rotate-key lab | ashlar:ManageAccount OK
account suspend lab | ashlar:ManageAccount OK
account resume lab | ashlar:ManageAccount OK
account delete lab | ashlar:ManageAccount OK
site add other | ashlar:ManageSites InvalidRequest
site promote | ashlar:ManageSites InvalidRequest
site conflicts --dismiss 0000000000000000 | ashlar:ManageSites InvalidRequest
site deletions --keep-deleted 1d | ashlar:ManageSites InvalidRequest
site remove | ashlar:ManageSites InvalidRequest
class create COLD --code 2+1 | cluster:SetClass OK
class set COLD --stripe-size 2MiB | cluster:SetClass OK
bucket class photos COLD | ashlar:SetBucketClass OK
partition cancel photos | ashlar:ChangePartitions OK
partition move photos 99 --to-shard 0 | ashlar:ChangePartitions Rejected
partition split audit-log 0 | ashlar:ChangePartitions OK
bucket delete photos | s3:DeleteBucket OK
alert set --delay 1h | cluster:SetAlerts OK
alert test | cluster:TestAlert Rejected
alert mute DISK_SMART | cluster:MuteAlert Rejected
alert unmute DISK_SMART | cluster:MuteAlert Rejected
alert off | cluster:SetAlerts OK
gc empty | cluster:EmptyTrash Started
keyring forget --gateway g9 | cluster:ForgetKeys Started
keyring rewrap | cluster:RewrapKeys Started
moves pause | cluster:SetMoves OK
moves budget 10MB | cluster:SetMoves OK
moves resume | cluster:SetMoves OK
scrub pause | cluster:SetScrub OK
scrub resume a1 | cluster:SetScrub OK
scrub start a1/d01 | cluster:SetScrub OK
settings set down-after 1m | cluster:SetSettings OK
host out-after 2h | cluster:SetOutAfter OK
host maintenance a1 --for 1h | cluster:Maintain OK
rack maintenance a/a1 --end | cluster:Maintain OK
disk clear a1/d01 | cluster:ClearDisk OK
disk medium a1/d01 --set hdd | cluster:SetMedium OK
disk drain a1/d01 | cluster:Drain Rejected
host drain a1 | cluster:Drain Rejected
rack drain a/a1 | cluster:Drain Rejected
host remove a1 | cluster:RemoveHost Rejected
host declare-lost a1 | cluster:DeclareLost Rejected
apply plan-00000000 | cluster:Apply Rejected
shard move 0 --from-host a1 --to-host b1 | cluster:MoveReplica Rejected
shard accept-rollback 99 | cluster:Restore Rejected
cert revoke --role gateway g9 | cluster:RemoveHost OK
member add p2 127.0.0.1 --peer-port PEER --rpc-port RPC | cluster:AddMember OK
member remove p2 | cluster:RemoveMember OK
member replace p9 | cluster:Replace Rejected
placement-groups double | cluster:DoubleGroups OK
shard add --total SHARDS | cluster:AddShards OK`

var (
	// localCommands change only this server's files and devices, or are services. So do their subcommands.
	localCommands = []string{"bench", "cert https-ca", "cert init", "cert renew", "cert token", "config", "container", "daemon", "dev", "disk claim", "disk convert", "disk grow", "disk release", "disk replace", "disk smart", "disk test", "disk udev",
		"gateway", "generate", "inspect", "keyring add", "keyring export", "keyring recover", "keyring remove", "placement", "recover serve", "sign-on test", "sim", "version"}
	// stagedCommands need a file, another store, a new server or a disaster. They act only through the routes and calls
	// that TestEveryRouteIsAudited of s3gw and TestEveryCommandIsAudited of placement walk.
	stagedCommands = []string{"cert join", "gc release", "import", "provision", "recover", "restore", "setup", "undelete"}
)

func TestEveryCommandIsAudited(t *testing.T) {
	for _, cmd := range allCommands(root()) {
		name := strings.TrimPrefix(cmd.CommandPath(), "ashlar ") + " "
		exempt := slices.ContainsFunc(slices.Concat(localCommands, stagedCommands), func(c string) bool { return strings.HasPrefix(name, c+" ") })
		isGroup := cmd.HasSubCommands() && !cmd.HasLocalFlags()
		if cmd.HasParent() && changesCluster(cmd) && !exempt && !isGroup && !cmd.Hidden && !cmd.Parent().Hidden && !strings.Contains(auditedCommands, "\n"+name) {
			t.Errorf("%sis missing from auditedCommands", name)
		}
	}
	integrationtest.Slow(t, "starts a cluster")
	tmp, cfg := segmenttest.MemoryDir(t), dev.Defaults()
	cfg.Dir, cfg.S3, cfg.Admin, cfg.DiskBytes, cfg.TLSInside = filepath.Join(tmp, "dev"), "127.0.0.1:0", "127.0.0.1:0", ashlar.GiB, true
	cfg.Hosts, cfg.Disks, cfg.Members, cfg.Profile = 1, 1, 1, ashlar.Code{K: 2, M: 1}
	cluster, err := dev.Start(t.Context(), cfg, dev.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer cluster.Close()
	m, err := cluster.Placement().Wait(t.Context(), (*topology.Map).Formed)
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("ASHLAR_ACCESS_KEY", cluster.Config().AccessKey)
	t.Setenv("ASHLAR_SECRET_KEY", cluster.Config().SecretKey)
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(tmp, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("secret", "a long secret")
	write("policy", `{"Statement":{"Effect":"Allow","Action":"s3:*","Resource":"*"}}`)
	names := strings.NewReplacer("TMP", tmp, "SHARDS", fmt.Sprint(len(m.Shards)+1), "PEER", heldPort(t), "RPC", heldPort(t))
	run := func(line string) (string, int) {
		return ashlarRun(t, append(strings.Fields(names.Replace(line)), "--dir", cfg.Dir)...)
	}
	var last uint64
	for step := range strings.SplitSeq(auditedCommands[1:], "\n") {
		line, want, _ := strings.Cut(step, " | ")
		out, _ := run(line)
		log, _ := run(fmt.Sprint("audit --json --after-record ", last))
		found := 0
		for text := range strings.Lines(log) {
			var r audit.Record
			if err := json.Unmarshal([]byte(text), &r); err != nil {
				t.Fatal(log)
			}
			last = r.Seq
			if r.Action+" "+r.Result == want && r.Actor != "" && r.Source != "" {
				found++
			}
		}
		if found != 1 {
			t.Errorf("ashlar %s left %d records %q:\n%s%s", line, found, want, log, out)
		}
	}

	report, _ := run("audit verify")
	head := regexp.MustCompile(`\d+-[0-9a-f]{64}`).FindString(report)
	log, _ := run("audit --json")
	write("copy", log)
	write("edited", strings.Replace(log, `"ann"`, `"bob"`, 1))
	write("short", log[:strings.Index(log, `{"seq":9,`)])
	for _, s := range []commandStep{
		{"audit verify --head " + head, 0, "INTACT  records 1 to"},
		{"audit verify TMP/copy --head " + head, 0, "INTACT"},
		{"audit verify TMP/short --head " + head, exit.Failed, "is not in the log"},
		{"audit verify TMP/edited", exit.Failed, "was changed"},
		{"audit verify TMP/secret", exit.Failed, "has no records"},
		{"audit verify --head 7", exit.Usage, "NUMBER-HASH"},
		{"audit --action [", exit.Usage, "malformed"},
		{"audit --after-record 9999", exit.Failed, "the log ends at"},
		{"audit set --keep-for 36h", exit.Usage, "number of days"},
		{"audit set --keep-for 36501d", exit.Usage, "at most 36500d"},
		{"audit set --keep-for 999999999d", exit.Usage, "at most 36500d"},
		{"audit set --targets siem", exit.Failed, "not declared"},
		{"audit status", 0, "audit-log, records locked for 1 day"},
		{"audit --action SetMoves", 0, "moves are paused"},
	} {
		if out, code := run(s.args); code != s.code || !strings.Contains(out, s.says) {
			t.Errorf("ashlar %s: exit code %d, %s", s.args, code, out)
		}
	}
}

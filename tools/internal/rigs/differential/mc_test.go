//go:build integration && minio

package differential

import (
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"ashlar/s3gw"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/notify/courier"
	"ashlar/tools/signed"
)

var (
	mcProgram  = flag.String("mc", "mc", "MinIO's client")
	mcCommands = flag.Int("mc-commands", 50, "random mc commands of each seed")
)

// The names that commands choose from. Some differ only in case, or are no names of IAM.
var (
	mcUsers    = []string{"ann", "Ann", "app_user", "svc:backup"}
	mcGroups   = []string{"staff", "Back~Office"}
	mcOwn      = []string{"app", "App", "two~words"}
	mcPolicies = append([]string{"readwrite", "readonly", "writeonly", "diagnostics", "consoleAdmin"}, mcOwn...)
	mcBuckets  = []string{"one", "two"}
	// MinIO drops a service account's policy with every edit that has none, and Ashlar keeps it.
	// So those with a policy get one in each edit.
	mcPlain, mcScoped = []string{"key1", "KEY2"}, []string{"scoped1"}
	mcSecrets         = []string{"12345678", "another-secret/+ü"}
)

// mcFiles are policies as people write them for MinIO.
var mcFiles = map[string]string{
	"bucket.json": `{"Version":"2012-10-17","Statement":[{"Sid":"","Effect":"Allow","Principal":{"AWS":["*"]},"Action":["s3:*"],"Resource":["arn:aws:s3:::one/*"]}]}`,
	"read.json": "{\r\n\t\"Version\": \"2012-10-17\", \"Id\": \"read\",\r\n\t\"Statement\": [{\"Effect\": \"Allow\", \"Action\": \"s3:GetObject\", \"Resource\": \"arn:aws:s3:::*/*\"},\r\n" +
		"\t{\"Effect\": \"Allow\", \"Action\": [\"s3:ListBucket\", \"s3:ListenBucketNotification\"], \"Resource\": [\"arn:aws:s3:::two\"]}]}\r\n",
	"home.json": `{"version":"2012-10-17","statement":[{"effect":"Allow","action":["s3:PutObject","s3:GetObject"],"resource":["arn:aws:s3:::two/${aws:username}/*"]},` +
		`{"Effect":"Allow","Action":["s3:ListBucket"],"Resource":["arn:aws:s3:::two"],"Condition":{"StringLike":{"s3:prefix":["${aws:username}/*"]}}}]}`,
	"deny.json":  `{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Action":["s3:PutObject","s3:DeleteObject"],"Resource":["arn:aws:s3:::one/*"]}]}`,
	"admin.json": `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["admin:ListUsers","admin:GetGroup","admin:ListGroups","admin:AttachUserOrGroupPolicy"]}]}`,
	"typo.json":  `{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Action":["s3:DeleteObjekt"],"Resource":["arn:aws:s3:::*"]}]}`,
	"comma.json": `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["s3:*"],"Resource":["arn:aws:s3:::*"]},]}`,
}

// mcScript is a start-up script. Arguments are separated by spaces, and ~ stands for a space in one.
const mcScript = `
	ready m
	ping m --count 1
	admin info m
	mb --ignore-existing m/one
	mb --ignore-existing m/two
	version enable m/two
	anonymous set none m/one
	anonymous set download m/one/public
	anonymous get m/one/public
	anonymous list m/one
	quota set m/two --size 1GiB
	quota info m/two
	event add m/one arn:minio:sqs::PRIMARY:webhook --ignore-existing
	event ls m/one
	admin user add m ann 12345678
	admin user add m app_user 12345678
	admin policy create m app bucket.json
	admin policy attach m app readonly --user ann
	admin group add m staff app_user
	admin policy attach m readwrite --group staff
	admin user svcacct add m ann --access-key scoped1 --secret-key 12345678 --policy read.json --name backup --description nightly~job
	admin user svcacct add m ROOT --access-key key1 --secret-key 12345678`

// mcChecks follow the script, and cover what the random commands leave out. A user's commands begin with its name.
const mcChecks = `
	admin user add m ab 12345678
	admin user add m abc 1234567
	admin user add m ROOT 12345678
	admin user add m key1 12345678
	admin user svcacct add m Ann --access-key KEY2 --secret-key 12345678
	admin user disable m app_user
	admin user svcacct add m app_user --access-key KEY2 --secret-key 12345678
	admin user enable m app_user
	admin group disable m staff
	admin group enable m staff
	admin user policy m ann
	admin policy ls m
	admin policy rm m readwrite
	admin accesskey ls m --all
	admin user svcacct info m scoped1
	ilm rule add m/two --expire-days 30 --prefix logs/
	ilm rule add m/two --noncurrent-expire-days 7 --expire-delete-marker
	ilm rule add m/two --noncurrent-expire-days 1 --noncurrent-expire-newer 3 --tags a=b
	ilm rule ls m/two
	ilm rule export m/two
	ilm rule rm m/two --all --force
	event add m/two arn:minio:sqs::OTHER:webhook
	event rm m/one arn:minio:sqs::PRIMARY:webhook
	event ls m/one
	quota info m/missing
	ann: admin user svcacct add m ann --access-key KEY2 --secret-key 12345678
	ann: admin user svcacct ls m ann
	ann: admin user svcacct info m KEY2
	ann: admin user svcacct disable m KEY2
	ann: admin user svcacct rm m KEY2
	ann: admin user svcacct rm m key1
	ann: admin user svcacct add m app_user
	ann: admin user add m ann another-secret/+ü
	ann: admin policy attach m readwrite --user ann
	ann: admin user enable m ann
	ann: admin user disable m ann
	ann: admin user rm m ann
	admin policy create m App admin.json
	admin policy attach m App --user ann
	ann: admin group info m staff
	ann: admin policy attach m writeonly --group staff
	ann: admin user rm m app_user`

// mcPair is a MinIO and a gateway that get the same commands.
type mcPair struct {
	t      *testing.T
	sites  [2]*site
	dir    string
	random *rand.Rand
	// secrets has the last secret of each user, also of a removed one.
	secrets                              map[string]string
	given                                map[string][2]string
	disabled                             map[string]bool // such as "--user ann" and "--group staff"
	commands, succeeded, probes, allowed int
}

// TestSameCommands compares exit codes, output and the resulting permissions. Seed 0 is a script that runs twice.
func TestSameCommands(t *testing.T) {
	var first, last uint64
	if _, err := fmt.Sscanf(*seeds, "%d-%d", &first, &last); err != nil || last < first {
		t.Fatalf("-seeds is %q: want a range such as 0-10", *seeds)
	}
	for seed := first; seed <= last; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			p := newMCPair(t, seed)
			if seed == 0 {
				for line := range strings.Lines(strings.TrimSpace(mcScript + mcScript + mcChecks)) {
					args := strings.Fields(line)
					if sender, ok := strings.CutSuffix(args[0], ":"); ok {
						p.run(sender, args[1:])
					} else {
						p.run("", args)
					}
				}
			} else {
				p.runRandom()
			}
			p.comparePermissions("the end")
			t.Logf("%d commands, of which %d succeeded; %d S3 requests, of which %d were allowed", p.commands, p.succeeded, p.probes, p.allowed)
		})
	}
}

func newMCPair(t *testing.T, seed uint64) *mcPair {
	hook := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(hook.Close)
	p := &mcPair{t: t, dir: t.TempDir(), random: rand.New(rand.NewPCG(seed, 59)), secrets: map[string]string{}, given: map[string][2]string{}, disabled: map[string]bool{}}
	p.sites[0], _ = startMinIO(t, scannerOff, "MINIO_NOTIFY_WEBHOOK_ENABLE_PRIMARY=on", "MINIO_NOTIFY_WEBHOOK_ENDPOINT_PRIMARY="+hook.URL)
	p.sites[1] = gateway(t, sourceRoot, "minio", func(o *s3gw.Options) {
		o.Operator, o.Targets = iam.RootCanonical(), []courier.Config{{Name: "primary", Kind: "webhook"}}
	})
	for name, text := range mcFiles {
		must(t, os.WriteFile(filepath.Join(p.dir, name), []byte(text), 0o600))
	}
	return p
}

func (p *mcPair) pick(lists ...[]string) string {
	all := slices.Concat(lists...)
	return all[p.random.IntN(len(all))]
}

func (p *mcPair) runRandom() {
	for _, s := range p.sites {
		for _, name := range mcBuckets {
			s.do("PUT", name, "")
		}
	}
	other := p.pick(mcUsers[1:])
	for _, start := range []string{
		"user add m ann 12345678", "user add m " + other + " 12345678", "policy create m app bucket.json", "group add m staff " + other,
		"policy attach m " + p.pick(mcPolicies[:6]) + " --user ann", "policy attach m " + p.pick(mcPolicies[:6]) + " --group staff",
		"user svcacct add m " + other + " --access-key key1 --secret-key 12345678",
		"user svcacct add m ann --access-key scoped1 --secret-key 12345678 --policy read.json",
	} {
		p.run("", strings.Fields("admin "+start))
	}
	for range *mcCommands {
		line, sender := p.command(), ""
		user := p.pick(keysOf(p.secrets))
		if p.random.IntN(5) == 0 && !strings.HasPrefix(line, "anonymous") && !p.mayDiffer(user, line) {
			sender = user
		}
		if p.run(sender, strings.Fields(line)) {
			p.comparePermissions(line)
		}
	}
}

// mayDiffer reports whether a command may meet a documented difference if this user sends it.
func (p *mcPair) mayDiffer(user, line string) bool {
	if bucket, ok := strings.CutPrefix(line, "quota info m/"); ok {
		return p.probe(1, signed.Keys{}, "GET", bucket, "") // everybody may list it: see TestQuotaCommands
	}
	return changesStatusOf(user, line) || p.differsForItself(user, line)
}

// changesStatusOf reports whether a command enables, disables or removes a user. MinIO lets no user do that to itself.
func changesStatusOf(user, line string) bool {
	return slices.Contains([]string{"admin user enable m " + user, "admin user disable m " + user, "admin user rm m " + user}, line)
}

// command never repeats a secret, because Ashlar rejects one that was revoked.
func (p *mcPair) command() string {
	known := keysOf(p.secrets)
	user, group, policy, bucket := p.pick(mcUsers, known, known, known), p.pick(mcGroups, mcGroups[:1]), p.pick(mcPolicies), "m/"+p.pick(mcBuckets)
	file, secret, key, plain := p.pick(keysOf(mcFiles)), fmt.Sprint(p.pick(mcSecrets), p.commands), p.pick(mcPlain, mcScoped), p.pick(mcPlain, mcPlain[:1])
	holder := p.pick([]string{"--user " + user, "--user ann", "--group " + group})
	if p.disabled[holder] { // MinIO cannot change its policies
		holder = "--user nobody"
	}
	scope := p.pick([]string{"bucket.json", "read.json", "deny.json", "comma.json"})
	changes := []string{
		"admin user add m " + user + " " + secret,
		"admin user " + p.pick([]string{"rm", "disable", "enable", "enable"}) + " m " + user,
		"admin group add m " + group + " " + user,
		"admin group rm m " + group + " " + p.pick([]string{user, ""}),
		"admin group " + p.pick([]string{"disable", "enable"}) + " m " + group,
		"admin policy create m " + p.pick(mcOwn) + " " + file,
		"admin policy attach m " + policy + " " + holder,
		"admin policy attach m " + policy + " app " + holder,
		"admin policy " + p.pick([]string{"detach m " + policy + " " + holder, "rm m " + p.pick(mcOwn)}),
		"admin user svcacct add m " + p.pick(mcUsers, []string{"ann", "ann"}) + " --access-key " + plain + " --secret-key " + secret,
		"admin accesskey create m " + user + " --access-key scoped1 --secret-key " + secret + " --policy " + scope,
		"admin user svcacct edit m " + p.pick([]string{plain + " --name renamed", "scoped1 --policy " + scope}) + " --secret-key " + secret,
		"admin " + p.pick([]string{"accesskey", "user svcacct"}) + " " + p.pick([]string{"disable m " + plain, "enable m " + plain, "rm m " + key}),
		"anonymous set " + p.pick([]string{"none", "none", "download", "upload"}) + " " + bucket + p.pick([]string{"", "/public"}),
		"quota " + p.pick([]string{"clear " + bucket, "set " + bucket + " --size 5GB"}),
	}
	reads := []string{
		"admin user ls m", "admin user info m " + user, "admin group ls m", "admin group info m " + group,
		"admin policy info m " + p.pick(mcOwn, []string{"readonly", "consoleAdmin"}), "admin policy entities m", "admin policy entities m " + holder,
		"admin user svcacct ls m " + user, "admin user svcacct info m " + key, "quota info " + bucket, "anonymous get " + bucket,
	}
	return p.pick(changes, changes, reads)
}

// run sends a command to both sides as a user, or else as the root. It reports whether it succeeded.
func (p *mcPair) run(sender string, args []string) bool {
	for i := range args {
		args[i] = strings.NewReplacer("~", " ", "ROOT", sourceRoot).Replace(args[i])
	}
	var codes [2]int
	var raw, outputs [2]string
	for i, s := range p.sites {
		codes[i], raw[i] = p.send(s, sender, args)
		outputs[i] = readByScripts(raw[i])
	}
	if codes[0] != codes[1] || outputs[0] != outputs[1] {
		p.t.Errorf("mc %q as %q:\nMinIO:  exit code %d, %s\n%.400s\nAshlar: exit code %d, %s\n%.400s", args, sender, codes[0], outputs[0], raw[0], codes[1], outputs[1], raw[1])
	}
	if codes[0] != codes[1] {
		p.t.FailNow() // the sides have parted
	}
	p.commands++
	if codes[0] != 0 {
		return false
	}
	p.succeeded++
	p.noteSecret(args)
	if len(args) == 6 && slices.Equal(args[:3], []string{"admin", "user", "add"}) {
		p.secrets[args[4]] = args[5]
		p.disabled["--user "+args[4]] = false
	}
	if len(args) == 5 && slices.Contains([]string{"disable", "enable", "rm"}, args[2]) {
		p.disabled["--"+args[1]+" "+strings.ReplaceAll(args[4], " ", "~")] = args[2] == "disable"
	}
	return true
}

// noteSecret keeps the last two secrets of each access key.
func (p *mcPair) noteSecret(args []string) {
	after := func(word string) string { return args[slices.Index(args, word)+1] }
	var key, secret string
	switch {
	case slices.Contains(args, "--access-key") && slices.Contains(args, "--secret-key"):
		key, secret = after("--access-key"), after("--secret-key")
	case slices.Contains(args, "--secret-key"):
		key, secret = after("m"), after("--secret-key")
	case len(args) == 6 && slices.Equal(args[:3], []string{"admin", "user", "add"}):
		key, secret = args[4], args[5]
	default:
		return
	}
	p.given[key] = [2]string{secret, p.given[key][0]}
}

// expect checks on which sides a command succeeds. If they are to agree, their outputs must agree too.
func (p *mcPair) expect(sender string, args []string, atMinIO, atAshlar bool) {
	if atMinIO == atAshlar {
		if p.run(sender, args) != atMinIO {
			p.t.Errorf("mc %q as %s: want success %t on both sides", args, sender, atMinIO)
		}
		return
	}
	for i, want := range []bool{atMinIO, atAshlar} {
		if code, out := p.send(p.sites[i], sender, args); (code == 0) != want {
			p.t.Errorf("mc %q as %s at %s: want success %t, got %.400s", args, sender, []string{"MinIO", "Ashlar"}[i], want, out)
		}
	}
}

// send runs mc against one side as a user, or else as the root.
func (p *mcPair) send(s *site, sender string, args []string) (exitCode int, output string) {
	key, secret := s.root, secretOf(s.root)
	if sender != "" {
		key, secret = sender, p.secrets[sender]
	}
	config := jsonOf(map[string]any{"version": "10", "aliases": map[string]any{
		"m": map[string]string{"url": s.url, "accessKey": key, "secretKey": secret, "api": "s3v4", "path": "auto"}}})
	must(p.t, os.WriteFile(filepath.Join(p.dir, "config.json"), []byte(config), 0o600))
	mc := exec.Command(*mcProgram, append([]string{"--json", "--config-dir", p.dir}, args...)...)
	mc.Dir, mc.Env = p.dir, []string{"HOME=" + p.dir, "PATH=" + os.Getenv("PATH")}
	out, err := mc.Output()
	if mc.ProcessState == nil {
		p.t.Fatal(err)
	}
	return mc.ProcessState.ExitCode(), string(out)
}

// ignoredFields have times, generated ids, addresses, and the wording of errors.
var ignoredFields = strings.Fields(`error timestamp updatedAt CreateDate UpdateDate ID id Sid servers serverMap writeQuorum info`)

// readByScripts returns the output without the ignored fields, and with its lines and lists sorted.
func readByScripts(output string) string {
	var lines []any
	for d := json.NewDecoder(strings.NewReader(output)); ; {
		var v any
		if err := d.Decode(&v); err == io.EOF {
			return jsonOf(normalized(lines))
		} else if err != nil {
			return output
		}
		lines = append(lines, v)
	}
}

func normalized(v any) any {
	switch v := v.(type) {
	case map[string]any:
		if info, ok := v["info"].(map[string]any); ok {
			v["mode"] = info["mode"]
		}
		// MinIO hides the policies of a disabled group, and a user's groups do not show their status.
		if v["groupStatus"] == "disabled" {
			delete(v, "groupPolicy")
		}
		groups, _ := v["memberOf"].([]any)
		for _, group := range groups {
			delete(group.(map[string]any), "policies")
		}
		accounts, _ := v["svcaccs"].([]any)
		for i := range accounts { // MinIO leaves the other fields of this listing empty
			account := accounts[i].(map[string]any)
			accounts[i] = fmt.Sprint(account["accessKey"], account["expiration"])
		}
		for _, name := range ignoredFields {
			delete(v, name)
		}
		for name, value := range v {
			v[name] = normalized(value)
		}
		if v["impliedPolicy"] == true { // MinIO shows it merged, and with the groups that the user had then
			delete(v, "policy")
		}
	case []any:
		for i := range v {
			v[i] = normalized(v[i])
		}
		slices.SortFunc(v, func(a, b any) int { return strings.Compare(jsonOf(a), jsonOf(b)) })
	}
	return v
}

// comparePermissions sends S3 requests with every key and secret, and with sessions of the users.
func (p *mcPair) comparePermissions(after string) {
	for _, s := range p.sites {
		for _, name := range mcBuckets {
			s.do("PUT", name+"/public/file", "")
			s.do("PUT", name+"/file", "")
		}
	}
	public := p.compareKeys(after, "nobody", [2]signed.Keys{}, nil)
	for _, key := range slices.Concat(mcUsers, mcPlain, mcScoped) {
		for i, secret := range p.given[key] {
			secret = cmp.Or(secret, mcSecrets[i])
			keys := signed.Keys{AccessKey: key, SecretKey: secret}
			p.compareKeys(after, key+" with "+secret, [2]signed.Keys{keys, keys}, public)
		}
	}
	user, file := p.pick(keysOf(p.secrets), mcPlain[:1]), p.pick([]string{"", "bucket.json", "read.json"})
	var sessions [2]signed.Keys
	for i, s := range p.sites {
		provider, err := credentials.NewSTSAssumeRole(s.url, credentials.STSAssumeRoleOptions{AccessKey: user, SecretKey: cmp.Or(p.secrets[user], mcSecrets[0]), Policy: mcFiles[file]})
		must(p.t, err)
		if v, err := provider.GetWithContext(nil); err == nil {
			sessions[i] = signed.Keys{AccessKey: v.AccessKeyID, SecretKey: v.SecretAccessKey, Token: v.SessionToken}
		}
	}
	if sessions[0].AccessKey != "" || sessions[1].AccessKey != "" {
		p.compareKeys(after, "a session of "+user+" with "+file, sessions, public)
	}
}

// compareKeys returns which requests were allowed. It leaves out those that are public, because MinIO
// denies a user what a bucket policy allows to everybody.
func (p *mcPair) compareKeys(after, who string, keys [2]signed.Keys, public map[string]bool) map[string]bool {
	allowed := map[string]bool{}
	for _, bucket := range mcBuckets {
		for _, r := range []string{"GET /file", "GET /public/file?response-content-disposition=attachment", "PUT /new", "PUT /ann/new", "PUT /public/new", "DELETE /new", "GET /", "GET /?prefix=ann/"} {
			method, target, _ := strings.Cut(r, " /")
			r = bucket + " " + r
			if public[r] {
				continue
			}
			atMinIO, atAshlar := p.probe(0, keys[0], method, bucket, target), p.probe(1, keys[1], method, bucket, target)
			if atMinIO != atAshlar {
				p.t.Fatalf("after %s: %s by %s is allowed at MinIO: %t, at Ashlar: %t", after, r, who, atMinIO, atAshlar)
			}
			p.probes++
			if atMinIO {
				p.allowed++
			}
			allowed[r] = atMinIO
		}
	}
	return allowed
}

func (p *mcPair) probe(side int, keys signed.Keys, method, bucket, target string) bool {
	key, query, _ := strings.Cut(target, "?")
	c := signed.Call{Method: method, Bucket: bucket, Key: key}
	c.Query, _ = url.ParseQuery(query)
	keys.Region = "us-east-1"
	req, err := keys.Sign(context.Background(), p.sites[side].url, c, nil, 0)
	must(p.t, err)
	if keys.AccessKey == "" {
		req.Header.Del("Authorization")
		req.Header.Del("X-Amz-Content-Sha256")
	}
	req.Header["Idempotency-Key"] = nil // repeats it if MinIO has just closed the connection
	resp, err := client.Do(req)
	must(p.t, err)
	defer resp.Body.Close()
	_, err = io.Copy(io.Discard, resp.Body)
	must(p.t, err)
	return resp.StatusCode/100 == 2
}

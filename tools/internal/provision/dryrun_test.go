package provision

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"ashlar/internal/integrationtest"
	"ashlar/s3gw/dryrun"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/replication/replicator"
	"ashlar/tools/internal/provision/iamsync"
	"ashlar/tools/signed"
)

const (
	publicPolicy = `{Statement: {Effect: Allow, Principal: "*", Action: "s3:GetObject", Resource: "arn:aws:s3:::NAME/*"}}`
	onlyTLS      = `{Statement: {Effect: Deny, Principal: "*", Action: "s3:*", Resource: "arn:aws:s3:::NAME", Condition: {Bool: {"aws:SecureTransport": "false"}}}}`
	statementS3  = `{Effect: Allow, Action: "s3:*", Resource: "*"}`
)

func policyOfSize(size int) string {
	return `{Statement: {Effect: Allow, Action: "s3:GetObject", Resource: "arn:aws:s3:::b/` + strings.Repeat("x", size) + `"}}`
}

// numbered returns the names p1, p2 and so on, each with a suffix.
func numbered(from, to int, suffix string) string {
	var names []string
	for n := from; n <= to; n++ {
		names = append(names, fmt.Sprint("p", n, suffix))
	}
	return strings.Join(names, ", ")
}

// base has what the stops need to exist.
var base = `
buckets:
  locked: {object-lock: true}
  copy: {versioning: true}
  copied: {replication: [{destination: "arn:aws:s3:dev::copy"}]}
  closed: {block-public-access: true}
policies: {` + numbered(1, 12, ": {document: {Statement: "+statementS3+"}}") + `}
groups: {` + numbered(1, 12, ": {}") + `}
users:
  full: {policies: [` + numbered(1, 10, "") + `], groups: [` + numbered(1, 10, "") + `], boundary: p12, inline-policies: {old: ` + policyOfSize(1500) + `}, keys: {id: full, secret-env: FULL}}
  admin: {policies: AdministratorAccess, keys: {id: admin, secret-env: ADMIN}}
  limited:
    inline-policies: {p: {Statement: [{Effect: Allow, Action: ["iam:List*", "iam:Get*", "s3:List*", "s3:Get*", "s3:CreateBucket"], Resource: "*"},
      {Effect: Allow, Action: "iam:*", Resource: "arn:aws:iam::*:user/team/*"}]}}
    keys: {id: limited, secret-env: LIMITED}
  blind:
    inline-policies: {p: {Statement: {Effect: Allow, Action: ["s3:*Bucket*", "s3:*ReplicationConfiguration"], Resource: "*"}}}
    keys: {id: blind, secret-env: BLIND}
`

// Each kind of stop comes after a change that would succeed.
func TestEveryKindOfStopIsFoundFirst(t *testing.T) {
	s := newSite(t)
	s.apply(load(t, base))
	client := iamsync.NewClient(s.Gateway)
	must(t, client.Do(t.Context(), "CreateUser", nil, "UserName", "imported", "Path", "/minio/", "Origin", "import.0123"))
	bucket := func(name, settings string) string {
		return "buckets: {aaa: {}, " + name + ": {" + strings.ReplaceAll(settings, "NAME", name) + "}}"
	}
	others := func(tables string) string { return "{buckets: {aaa: {}}, " + tables + "}" }
	for _, c := range []struct{ key, file, want string }{
		{"root", bucket("new", "policy: "+publicPolicy), "set block-public-access"},
		{"root", bucket("closed", "policy: "+publicPolicy), "set block-public-access"},
		{"root", bucket("new", "policy: public-read, block-public-access: true"), "set block-public-access"},
		{"root", bucket("new", `policy: {ID: "", Statement: {Effect: Deny, Principal: "*", Action: "s3:PutObject", Resource: "arn:aws:s3:::new/*"}}`), `answers = "minio"`},
		{"root", bucket("new", "tags: {a: b}, policy: "+onlyTLS), "would lack s3:GetBucketTagging"},
		{"admin", bucket("new", "policy: "+onlyTLS), "keep you from changing it"},
		{"root", bucket("locked", "versioning: false"), "has object lock"},
		{"root", bucket("copied", "versioning: false"), "is replicated"},
		{"root", bucket("new", "encryption: {algorithm: AES256}"), "bucket new: encryption"},
		{"root", bucket("new", "class: COLD"), "no storage class"},
		{"root", bucket("new", "lifecycle: {transitions: {class: COLD, days: 1}}"), "bucket new: lifecycle"},
		{"root", bucket("new", "logging: {bucket: missing}"), "does not exist"},
		{"root", bucket("new", `notifications: {target: "arn:ashlar:sqs::missing:webhook", events: "s3:ObjectCreated:*"}`), "bucket new: notifications"},
		{"root", bucket("new", `replication: {destination: "arn:aws:s3:missing::copy"}`), "Declared are"},
		{"root", bucket("new", `replication: {destination: "arn:aws:s3:dev::copy", delete-versions: true}`), "delete-versions"},
		{"limited", bucket("new", "versioning: true"), "AccessDenied"},
		{"blind", bucket("new", `replication: {destination: "arn:aws:s3:dev::new"}`), "because it sends them"},
		{"blind", bucket("new", `replication: {destination: "arn:aws:s3:dev::copy", disabled: true}`), "s3:ReplicateObject"},
		{"limited", others("users: {new: {}}"), "iam:CreateUser"},
		{"root", others(`policies: {new: {document: {Statement: [{Effect: Allow, Action: "admin:*"}, ` + statementS3 + `]}}}`), `answers = "minio"`},
		{"root", others(`users: {new: {inline-policies: {p: {ID: "", Statement: ` + statementS3 + `}}}}`), `answers = "minio"`},
		{"root", others("policies: {p1: {document: " + policyOfSize(7000) + "}}"), "PolicySize"},
		{"root", others("users: {new: {keys: {id: new, secret-env: NEW, policy: " + policyOfSize(7000) + "}}}"), "PolicySize"},
		{"root", others("users: {full: {inline-policies: {new: " + policyOfSize(1500) + "}}}"), "limit is 2048"},
		{"root", others("users: {new: {policies: [" + numbered(1, 11, "") + "]}}"), "limit is 10"},
		{"root", others("users: {full: {groups: [" + numbered(2, 11, "") + "]}}"), "remove p1 in a run of its own"},
		{"root", others("users: {new: {keys: {id: root, secret-env: NEW}}}"), "access key of this run"},
		{"admin", others("users: {new: {keys: {id: root, secret-env: NEW}}}"), "is a root key"},
		{"root", others("users: {new: {keys: {id: full, secret-env: NEW}}}"), "belongs to another user"},
		{"root", others("policies: {p12: {remove: true}}"), "still attached"},
		{"admin", others("users: {admin: {policies: [AmazonS3FullAccess]}}"), "which it would take away"},
		{"admin", others("users: {admin: {boundary: p1}}"), "which it would take away"},
		{"root", others("users: {imported: {policies: p1}}"), "take-over: true"},
		{"root", others("users: {imported: {remove: true}}"), "take-over: true"},
	} {
		cluster := s.Cluster
		if c.key != "root" {
			cluster = s.as(c.key, getenv(strings.ToUpper(c.key)))
		}
		f, before := load(t, c.file), s.meta.commits.Load()
		_, dry := f.Diff(t.Context(), cluster)
		_, real := f.Apply(t.Context(), cluster)
		wantError(t, dry, c.want)
		if fmt.Sprint(dry) != fmt.Sprint(real) || s.meta.commits.Load() != before {
			t.Fatalf("%.200s: the dry run says %v, and the real run %v after %d writes", c.file, dry, real, s.meta.commits.Load()-before)
		}
	}
	for _, declared := range []string{"", "closed: {}, "} {
		_, err := load(t, "buckets: {"+declared+`new: {replication: {destination: "arn:aws:s3:dev::closed"}}}`).Diff(t.Context(), s.Cluster)
		wantError(t, err, "bucket new: replication")
	}

	// What only looks like a stop.
	_, err := load(t, "users: {mate: {path: /team/, policies: p1, keys: {id: mate, secret-env: MATE}}}").Apply(t.Context(), s.as("limited", getenv("LIMITED")))
	must(t, err)
	_, err = load(t, "users: {admin: {policies: [AdministratorAccess, p1]}}").Apply(t.Context(), s.as("admin", getenv("ADMIN")))
	must(t, err)
	s.apply(load(t, "users: {full: {remove: true}, heir: {keys: {id: full, secret-env: NEW}}, imported: {keys: {id: added, secret-env: NEW}}}"))
	s.apply(load(t, "users: {imported: {take-over: true, policies: p1}}"))
	s.apply(load(t, "users: {imported: {remove: true}}"))
}

func TestPoliciesThatDenyOnlyOtherRunsAreAccepted(t *testing.T) {
	const frozen = `policy: {Statement: {Effect: Deny, Principal: "*", Action: [s3:PutBucketLogging, s3:PutReplicationConfiguration], Resource: "arn:aws:s3:::web"}}`
	s := newSite(t)
	s.apply(load(t, "buckets: {logs: {}, web: {logging: {bucket: logs}}}"))
	s.apply(load(t, "buckets: {web: {logging: {bucket: logs}, replication: [], "+frozen+"}}"))
	s.apply(load(t, "buckets: {web: {logging: {bucket: logs, prefix: web/}, policy: {}}}"))
	_, err := load(t, "buckets: {web: {logging: {bucket: logs}, "+frozen+"}}").Diff(t.Context(), s.Cluster)
	wantError(t, err, "would lack s3:PutBucketLogging")
}

func TestUnusableDestinationHoldsBackOnlyItsRule(t *testing.T) {
	s := newSite(t)
	const rest = `copy: {versioning: true}, web: {logging: {bucket: copy}, replication: {destination: "arn:aws:s3:dev::copy"}}}`
	_, err := load(t, `buckets: {aaa: {replication: {destination: "arn:aws:s3:dev::missing"}}, `+rest).Apply(t.Context(), s.Cluster)
	wantError(t, err, "all but replication is applied")
	if left := s.apply(load(t, "buckets: {"+rest)); left != "" {
		t.Error("not applied:", left)
	}
}

func TestDryRunAsksDestinationsWithTheNameOfAPlannedBucket(t *testing.T) {
	target := func(name string, of *site, secret string) replicator.Config {
		return replicator.Config{Name: name, Endpoint: of.Gateway.Endpoint, PlainHTTP: true, Accounts: []string{iam.RootID},
			AccessKey: "root", SecretFile: writeFile(t, t.TempDir()+"/secret", secret)}
	}
	other := newSite(t)
	s := newSite(t, target("other", other, "root-secret"), target("wrong", other, "another-secret"))
	file := func(destinations ...string) *File {
		var rules []string
		for i, to := range destinations {
			rules = append(rules, fmt.Sprintf(`{destination: "arn:aws:s3:%s", priority: %d}`, to, i))
		}
		return load(t, "buckets: {copy: {versioning: true}, web: {replication: ["+strings.Join(rules, ", ")+"]}}")
	}
	for _, exists := range []bool{false, true} {
		if exists {
			s.apply(load(t, "buckets: {copy: {}}"))
			other.apply(load(t, "buckets: {copy: {}}"))
		}
		for _, destinations := range [][]string{{"other::copy"}, {"wrong::copy"}, {"dev::copy", "dev::missing"}} {
			_, err := file(destinations...).Diff(t.Context(), s.Cluster)
			wantError(t, err, "cannot be used")
		}
		_, err := file("dev::copy").Diff(t.Context(), s.Cluster)
		must(t, err)
	}
	s.apply(file("dev::copy"))
}

func TestDryRunTellsClustersApartWithAKeyForOneBucket(t *testing.T) {
	const user = `users: {own: {keys: {id: own, secret-env: OWN},
  inline-policies: {p: {Statement: [{Effect: Allow, Action: "s3:*", Resource: ["arn:aws:s3:::copy", "arn:aws:s3:::copy/*"]}]}}}}`
	target := func(name, endpoint string) replicator.Config {
		return replicator.Config{Name: name, Endpoint: endpoint, PlainHTTP: true, Accounts: []string{iam.RootID},
			AccessKey: "own", SecretFile: writeFile(t, t.TempDir()+"/secret", getenv("OWN"))}
	}
	other := newSite(t)
	s := newSite(t, target("other", other.Gateway.Endpoint), target("self", ""))
	other.apply(load(t, user))
	s.apply(load(t, user))
	const file = `buckets: {copy: {versioning: true}, web: {replication: {destination: "arn:aws:s3:%s::copy"}}}`
	_, err := load(t, fmt.Sprintf(file, "other")).Diff(t.Context(), s.Cluster)
	wantError(t, err, "cannot be used")
	_, err = load(t, fmt.Sprintf(file, "self")).Diff(t.Context(), s.Cluster)
	must(t, err)

	resp, err := http.Get(s.Gateway.Endpoint + "/?" + replicator.SubresourceImport)
	must(t, err)
	defer resp.Body.Close()
	if id := resp.Header.Get(replicator.ClusterHeader); id != "" {
		t.Errorf("an anonymous request got the cluster's id, %s", id)
	}
}

func TestDryRunsRevealNoMoreThanRealRequests(t *testing.T) {
	s := newSite(t)
	s.apply(load(t, `
users:
  ann: {keys: {id: ann, secret-env: ANN}}
  own:
    inline-policies: {p: {Statement: [{Effect: Allow, Action: ["s3:List*", "s3:Get*", "s3:Put*"], Resource: "*"},
      {Effect: Allow, Action: "iam:*", Resource: "arn:aws:iam::*:user/team/*"},
      {Effect: Allow, Action: "iam:*AccessKey", Resource: "*", Condition: {StringLike: {"iam:PermissionsBoundary": "*/limit"}}}]}}
    keys: {id: own, secret-env: OWN}`))
	own := s.as("own", getenv("OWN"))
	rules, err := encodeReplication(load(t, `buckets: {new: {replication: {destination: "arn:aws:s3:dev::new"}}}`).Buckets["new"])
	must(t, err)
	_, err = own.dryRun(t.Context(), signed.Call{Method: http.MethodPut, Bucket: "new", Body: rules}, "replication", url.Values{dryrun.Probe: {"true"}})
	wantError(t, err, "AccessDenied")
	for parameter, value := range map[string]string{"PlannedPath": "/team/", "PlannedBoundary": "arn:aws:iam::aws:policy/limit"} {
		wantError(t, iamsync.NewClient(own.Gateway).Do(t.Context(), "GetDryRun", nil, "Operation", "ImportAccessKey", "UserName", "ann",
			"AccessKeyId", "ann", "SecretAccessKey", strings.Repeat("x", 40), parameter, value), "AccessDenied")
	}
}

func TestWordsOfMinIOAreExplained(t *testing.T) {
	for _, word := range []string{"none", "download", "public", "upload", "readonly"} {
		_, err := Load(writeFile(t, t.TempDir()+"/file", "buckets: {web: {policy: "+word+"}}"), getenv)
		wantError(t, err, "public-read")
	}
}

// seededFile declares a few things with values that often conflict with those of earlier files.
func seededFile(random *rand.Rand) string {
	pick := func(values ...string) string { return values[random.IntN(len(values))] }
	table := func(name string, names []string, choices ...[]string) string {
		var entries []string
		for _, entry := range names {
			if random.IntN(2) == 0 {
				continue
			}
			var values []string
			for _, alternatives := range choices {
				if random.IntN(4) == 0 || len(choices) == 1 {
					values = append(values, strings.ReplaceAll(pick(alternatives...), "NAME", entry))
				}
			}
			entries = append(entries, entry+": {"+strings.Join(values, ", ")+"}")
		}
		return name + ": {" + strings.Join(entries, ", ") + "}\n"
	}
	policies := []string{"policies: []", "policies: one", "policies: [one, AmazonS3FullAccess]", "policies: AmazonS3FullAccess"}
	inline := []string{"inline-policies: {}", "inline-policies: {a: " + policyOfSize(1100) + "}", "inline-policies: {b: " + policyOfSize(1100) + "}"}
	return table("buckets", []string{"left", "right"},
		[]string{"versioning: true", "versioning: false", "versioning: false", "object-lock: true", "replication: []"},
		[]string{"policy: public-read", "policy: {}", "policy: " + publicPolicy, "policy: " + onlyTLS},
		[]string{"block-public-access: true", "block-public-access: false"},
		[]string{"logging: {bucket: left}", "logging: {}", "tags: {a: b}", "quota: {bytes: 1GB}", "ownership: ObjectWriter"}) +
		table("policies", []string{"one", "AmazonS3FullAccess"}, []string{"remove: true", "document: " + policyOfSize(10), "document: " + policyOfSize(20), "document: " + policyOfSize(30)}) +
		table("groups", []string{"staff"}, []string{"remove: true", "path: /team/"}, policies, inline) +
		table("users", []string{"ann", "bob"}, []string{"remove: true", "path: /team/", "buckets: {left: read}"}, policies, inline,
			[]string{"groups: staff", "groups: []"}, []string{"boundary: one", `boundary: ""`},
			[]string{"keys: {id: shared, secret-env: A}", "keys: {id: shared, secret-env: B}", "keys: {id: shared, remove: true}", "keys: {id: shared, disabled: true}"})
}

func TestDryRunPredictsSeededFiles(t *testing.T) {
	integrationtest.Slow(t, "applies hundreds of files")
	applied, rejected, partial := 0, 0, 0
	for seed := range uint64(8) {
		s, random := newSite(t), rand.New(rand.NewPCG(seed, 0))
		for range 40 {
			text := seededFile(random)
			f, err := Load(writeFile(t, t.TempDir()+"/file", text), getenv)
			if err != nil {
				continue
			}
			before := s.meta.commits.Load()
			predicted, dry := f.Diff(t.Context(), s.Cluster)
			result, real := f.Apply(t.Context(), s.Cluster)
			// Only a revoked key lets a run that fails change anything: the rest of its file applies.
			goesOn := codeOf(real) == "AccessKeyRevoked" && len(result.Changes) > 0
			if fmt.Sprint(dry) != fmt.Sprint(real) || lines(predicted) != lines(result) || real != nil && !goesOn && s.meta.commits.Load() != before {
				t.Fatalf("seed %d:\n%s\ndry run: %v\n%s\nreal run: %v\n%s", seed, text, dry, lines(predicted), real, lines(result))
			}
			switch {
			case real == nil:
				applied++
			case goesOn:
				partial++
				if left, err := f.Diff(t.Context(), s.Cluster); fmt.Sprint(err) != fmt.Sprint(real) || len(left.Changes) > 0 {
					t.Fatalf("seed %d:\n%s\nwant only the revoked key left, got: %v\n%s", seed, text, err, lines(left))
				}
				_, variable, _ := strings.Cut(text, "secret-env: ")
				_, err := s.as("shared", getenv(variable[:1])).send(t.Context(), signed.Call{Method: http.MethodGet})
				if code := codeOf(err); code != "InvalidAccessKeyId" && code != "SignatureDoesNotMatch" {
					t.Fatalf("seed %d:\n%s\nthe revoked secret is accepted: %v", seed, text, err)
				}
			default:
				rejected++
			}
		}
	}
	if applied < 50 || rejected < 50 || partial == 0 {
		t.Errorf("%d files were applied and %d rejected: want many of each; %d were applied but for a revoked key: want some", applied, rejected, partial)
	}
}

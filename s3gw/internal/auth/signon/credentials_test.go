package signon_test

import (
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar/daemon/meta/metatest"
	"ashlar/internal/integrationtest"
	"ashlar/internal/race/racetest"
	"ashlar/internal/seedtest"
	"ashlar/s3gw/audit"
	"ashlar/s3gw/iam"
)

var credentialSeeds = flag.Int("credential-seeds", racetest.Scaled(4, 1), "number of seeds for TestCredentialsFollowTheModel")

const (
	modelSteps = 50
	// An ended credential is tried rejectionsMax times, and so sees many later changes.
	rejectionsMax = 24
	// failuresRecorded is less than the failures of one user that a gateway records at once.
	failuresRecorded = 190
)

// campaign is one seed: two gateways, and the model of what was done through them.
type campaign struct {
	*providers
	t        *testing.T
	rng      *rand.Rand
	gateways []*modelGateway
	// via is the gateway of this step's actions.
	via *modelGateway

	accounts    []*modelAccount // the operator's first
	users       []*modelUser
	keys        []*modelKey
	roles       []*modelRole
	people      []*person
	outage      bool
	holders     map[string]*names // by access key
	credentials []*credential

	source   netip.Addr
	uses     map[string]use // by source address
	failures map[string]int // by gateway and actor
	counts   map[string]int
}

// use is a request with a credential. Its records must name one of the actors.
type use struct {
	*credential
	gateway *modelGateway
	worked  bool
	actors  []string
}

// Credentials of every kind are created through two gateways, and withdrawn in every way. After the
// delay that the manual states, each works exactly if the model says so, and each use has a true record.
func TestCredentialsFollowTheModel(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds")
	}
	counts, seeds := map[string]int{}, 0
	first := int(seedtest.Seed(t))
	for seed := first; seed < first+integrationtest.Scaled(t, *credentialSeeds, 1); seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			seeds++
			c := newCampaign(t, uint64(seed), counts)
			for range integrationtest.Scaled(t, modelSteps, 10) {
				c.step()
			}
			c.checkRecords()
		})
	}
	t.Log(counts)
	if seeds < 4 || t.Failed() { // fewer need not meet every case
		return
	}
	for _, kind := range credentialKinds {
		if counts[string(kind)+" works"] == 0 || counts[string(kind)+" is rejected"] == 0 {
			t.Errorf("no %s has worked, or none was rejected", kind)
		}
	}
	for _, a := range slices.Concat(creations, withdrawals) {
		if counts[a.name] == 0 {
			t.Errorf("no seed had the action %q", a.name)
		}
	}
}

func newCampaign(t *testing.T, seed uint64, counts map[string]int) *campaign {
	c := &campaign{providers: newProviders(t), t: t, rng: rand.New(rand.NewPCG(seed, 0)), counts: counts,
		accounts: []*modelAccount{{id: iam.RootID}}, people: []*person{{name: "ann"}, {name: "bob", ldap: true}},
		holders: map[string]*names{}, source: netip.MustParseAddr("198.18.0.0"), uses: map[string]use{}, failures: map[string]int{}}
	// Credentials expire at full seconds. The clock stays between them, where nothing is ambiguous.
	c.with(func() { c.time = c.time.Truncate(time.Second).Add(time.Second / 2) })
	rows, batches := metatest.NewModel(), &auditBatches{}
	c.gateways = []*modelGateway{startModelGateway(t, "one", c.providers, rows, batches), startModelGateway(t, "two", c.providers, rows, batches)}
	t.Cleanup(c.closeStreams)
	c.via = c.gateways[0]
	c.addRootKey(c.accounts[0], root.AccessKey, root.SecretKey)
	c.asOperator(http.MethodPut, sharedBucket, "")
	c.asOperator(http.MethodDelete, sharedBucket+"?publicAccessBlock", "")
	c.asOperator(http.MethodPut, sharedBucket+"?policy", `{"Statement":{"Effect":"Allow","Principal":{"AWS":"*"},"Action":["s3:*","ashlar:*"],
		"Resource":["arn:aws:s3:::shared","arn:aws:s3:::shared/*"]}}`)
	c.asOperator(http.MethodPost, sharedBucket+"?x-ashlar-changes=start", "")
	c.asOperator(http.MethodPost, "/?x-ashlar-audit-settings&bucket=logs&days=1", "")
	c.asOperator(http.MethodPost, "/?x-ashlar-audit-settings&of=shared&requests=on", "")
	c.publish()
	return c
}

func (c *campaign) succeeded(w *httptest.ResponseRecorder) string {
	c.t.Helper()
	if w.Code >= http.StatusMultipleChoices {
		c.t.Fatalf("%d %s", w.Code, w.Body)
	}
	return w.Body.String()
}

// accepted reports whether a request succeeded. Nothing but its credential may have failed.
func (c *campaign) accepted(w *httptest.ResponseRecorder) bool {
	for _, code := range []string{"InvalidAccessKeyId", "InvalidToken", "ExpiredToken", "AccessDenied"} {
		if strings.Contains(w.Body.String(), "<Code>"+code+"<") {
			return false
		}
	}
	c.succeeded(w)
	return true
}

func (c *campaign) asOperator(method, target, body string) string {
	c.t.Helper()
	return c.succeeded(serve(c.via.s3, c.via.signed(c.accounts[0].root.signer, adminSource, method, target, body)))
}

func (c *campaign) add(cr *credential) { c.credentials = append(c.credentials, cr) }

func (c *campaign) newSource() string {
	c.source = c.source.Next()
	return c.source.String()
}

// pass advances the clock, and lets a gateway ask the providers when that is due.
func (c *campaign) pass(d time.Duration) {
	for ; d > 0; d -= providerDelay {
		c.with(func() { c.time = c.time.Add(min(d, providerDelay)) })
		for _, w := range c.gateways[0].workers {
			if _, err := w.Round(c.t.Context()); err != nil && !c.outage {
				c.t.Fatal(err)
			}
		}
	}
}

func (c *campaign) act(actions []modelAction) {
	var weighted []modelAction
	for _, a := range actions {
		weighted = append(weighted, slices.Repeat([]modelAction{a}, a.weight)...)
	}
	for {
		if a := weighted[c.rng.IntN(len(weighted))]; a.do(c) {
			c.t.Logf("%s: %s", c.via.name, a.name)
			c.counts[a.name]++
			return
		}
	}
}

// step checks before it withdraws too, so that both gateways have the credentials in their caches.
func (c *campaign) step() {
	c.via = c.gateways[c.rng.IntN(2)]
	for range 3 {
		c.act(creations)
	}
	c.pass(cacheDelay)
	c.checkCredentials()
	c.via = c.gateways[c.rng.IntN(2)]
	c.act(withdrawals)
	c.pass(cacheDelay)
	c.checkCredentials()
}

func (c *campaign) checkCredentials() {
	var kept []*credential
	for _, cr := range c.credentials {
		if c.check(cr) {
			kept = append(kept, cr)
		}
	}
	c.credentials = kept
}

// check uses a credential at each gateway, and reports whether it can be used again.
func (c *campaign) check(cr *credential) bool {
	want, outcome := cr.works(c.now()), " works"
	actors := []string{cr.actor.now()}
	if !want {
		outcome, actors = " is rejected", cr.actor.all // the name may be from when it ended
	}
	c.counts[string(cr.kind)+outcome]++
	if cr.stream != nil {
		if want && cr.stream.hasEnded() || !want && !cr.stream.endsWithin(time.Minute) {
			c.t.Fatalf("the stream of %s: the model says that it%s", cr.actor.now(), outcome)
		}
		return want
	}
	for _, g := range c.gateways {
		if cr.gateway != nil && cr.gateway != g || !want && !c.failureIsRecorded(g, actors) {
			continue
		}
		source := c.newSource()
		if cr.try(g, source) != want {
			c.t.Fatalf("%s %s of %s at gateway %s: the model says that it%s", cr.kind, cr.signer.AccessKey, cr.actor.now(), g.name, outcome)
		}
		c.uses[source] = use{credential: cr, gateway: g, worked: want, actors: actors}
	}
	switch {
	case want:
		return true
	case cr.kind == cookie: // the console forgets one that has ended, or that was idle
		return !cr.ended(c.now()) && c.failures[cr.gateway.name+cr.actor.now()] < failuresRecorded
	}
	cr.rejections++
	return cr.rejections < rejectionsMax || !cr.ended(c.now())
}

// failureIsRecorded counts a failure, and reports whether it is within the limit of the audit log.
func (c *campaign) failureIsRecorded(g *modelGateway, actors []string) bool {
	within := true
	for _, actor := range slices.Compact(slices.Sorted(slices.Values(actors))) {
		c.failures[g.name+actor]++
		within = within && c.failures[g.name+actor] <= failuresRecorded
	}
	return within
}

func (c *campaign) closeStreams() {
	for _, cr := range c.credentials {
		if cr.stream != nil {
			cr.stream.close()
		}
	}
}

func (c *campaign) checkRecords() {
	c.closeStreams()
	var log string
	for _, c.via = range c.gateways { // each stores its own records first
		log = c.asOperator(http.MethodGet, "/?x-ashlar-audit&requests=true", "")
	}
	recorded := map[string]bool{}
	for line := range strings.Lines(log) {
		var r audit.Record
		if err := json.Unmarshal([]byte(line), &r); err != nil || r.Lost > 0 {
			c.t.Fatal(line, err)
		}
		u, ok := c.uses[r.Source]
		if !ok {
			continue
		}
		if problem := u.contradicts(&r); problem != "" {
			c.t.Fatalf("%s of %q: the record has another %s: %s", u.kind, u.actors, problem, line)
		}
		recorded[r.Source] = true
	}
	for source, u := range c.uses {
		if !recorded[source] {
			c.t.Fatalf("%s of %q (worked: %t) has no record", u.kind, u.actors, u.worked)
		}
	}
	c.counts["records"] += len(recorded)
}

// contradicts names what is wrong with a record of the use.
func (u use) contradicts(r *audit.Record) string {
	// A stream is recorded when it ends, and the console also asks for settings that are not there.
	plain := u.stream == nil && (u.kind != cookie || !u.worked)
	switch {
	case !slices.Contains(u.actors, r.Actor):
		return "actor"
	case r.Account != strings.Split(r.Actor, ":")[4]:
		return "account"
	case r.AccessKey == "" || u.signer.AccessKey != "" && r.AccessKey != u.signer.AccessKey:
		return "access key"
	case r.Details["SessionOfKey"] != u.originKey:
		return "origin"
	case r.Via != u.gateway.name:
		return "gateway"
	case (r.Action == audit.Authenticate) == u.worked:
		return "action"
	case plain && r.Failed() == u.worked:
		return "result"
	}
	return ""
}

//go:build integration

package differential

import (
	"slices"
	"strings"
)

// check evaluates a run. Owners are those before it, and causes are why it had to stop.
func (c *consolidation) check(r *run, owners map[item]string, causes []string) {
	changes, stopped := r.before.changes(r.after), len(r.stops()) > 0 || r.denied
	if r.declined() && !stopped {
		c.count("the question is answered with no")
	}
	if !r.mayChange() && (len(changes) > 0 || r.ok && (stopped || r.declined())) {
		c.faultf("a run that was stopped, declined or dry changed %v; exit code 0: %v", changes, r.ok)
	}
	if r.lied && r.lieDestination { // it may have hidden what earlier runs recorded, which does not forbid new users and buckets
		changes = slices.DeleteFunc(changes, func(i item) bool {
			return r.before.items[item{kind: aBucket, bucket: i.bucket}] == "" && r.before.items[i] == ""
		})
	}
	if unseen := without(causes, r.shown); len(unseen) > 0 && !stopped && (len(changes) > 0 || !r.lied && !r.killed) {
		c.faultf("no guard stopped the run, although %q", unseen)
	}
	if !r.mayChange() {
		return
	}
	c.checkOwnership(r, owners)
	c.checkRemovals(r)
	c.checkOpenness(r)
	switch {
	case r.killed, !r.ended && r.lied && !r.ok:
		return
	case !r.ended:
		c.faultf("the run did not end")
		return
	case r.ok != (len(r.ofType("failed")) == 0):
		c.faultf("exit code 0 is %v, and %d lines are failures", r.ok, len(r.ofType("failed")))
	}
	exitCode := "1"
	if r.ok {
		exitCode = "0"
	}
	c.events["runs that end with exit code "+exitCode]++
	for _, l := range r.ofType("failed") {
		if l.ID != "" && slices.Contains(r.acknowledge, l.ID) {
			c.faultf("an acknowledged difference is a failure: %v", l)
		}
	}
	for _, name := range r.buckets {
		c.checkVersionsReported(r, name)
		c.checkSettingsReported(r, name)
	}
	if r.identities {
		c.checkUsersReported(r)
	}
}

// checkOwnership finds changes to what the run's source did not bring.
func (c *consolidation) checkOwnership(r *run, owners map[item]string) {
	name := r.source.name
	for _, i := range r.before.changes(r.after) {
		if r.before.items[i] != "" && owners[i] != name {
			c.faultf("%v, which belongs to %s, was %q and is %q", i, owners[i], r.before.items[i], r.after.items[i])
		}
		if kind, holder, _ := strings.Cut(i.key, " "); i.kind == aGrant && r.before.items[i] == "" {
			granted := item{kind: aPolicy, name: i.name}
			if group, is := strings.CutPrefix(i.name, "group "); is {
				granted = item{kind: aGroup, name: group}
			}
			for _, party := range []item{{kind: strings.ToLower(kind), name: holder}, granted} {
				if owner := owners[party]; owner != "" && owner != name {
					c.faultf("the new %v joins %v, which belongs to %s", i, party, owner)
				}
			}
		}
		if user, _, _ := strings.Cut(r.after.items[i], " "); i.kind == aKey && user != "" && c.owners[item{kind: aUser, name: user}] != name {
			c.faultf("%v was given to the user %s, whom the source did not bring", i, user)
		}
		if r.before.items[i] == "" && i.kind != aSetting && i.bucket != "" && c.nameAt(r.source, i.bucket) == "" {
			c.faultf("%v is in no bucket of the source", i)
		}
	}
	for p := range r.before.history {
		if i := r.before.current(p); c.writers[i] != name && r.after.current(p) != i {
			c.faultf("%v, which %s wrote, is no longer current", i, c.writers[i])
		}
	}
}

func has(list []version, v version) bool {
	return slices.ContainsFunc(list, func(other version) bool { return other.fingerprint() == v.fingerprint() })
}

// checkRemovals finds the loss of what the source still has, and removals without a line or without --final.
func (c *consolidation) checkRemovals(r *run) {
	s := r.source
	for p, history := range r.before.history {
		name := c.nameAt(s, p.bucket)
		for _, v := range history {
			i := v.item(p.bucket)
			replaced := r.after.items[i] != ""
			switch {
			case has(r.after.history[p], v):
				if tags := s.tags[v.ETag]; tags != "" && strings.HasSuffix(r.before.items[i], tags) && r.after.items[i] != r.before.items[i] {
					c.faultf("%v was %q and is %q", i, r.before.items[i], r.after.items[i])
				}
			case has(s.history(name, p.key), v):
				c.faultf("%v was removed, and the source has it", i)
			case replaced:
				c.events["a null version is replaced"]++
			case !r.final || !slices.Contains(r.buckets, name):
				c.faultf("%v was removed by a run that is not final for its bucket", i)
			case !slices.ContainsFunc(r.ofType("remove"), func(l line) bool { return l.Bucket == p.bucket && l.Key == p.key }):
				c.faultf("%v was removed without a line", i)
			default:
				c.events["a version is removed"]++
			}
		}
	}
	for _, i := range r.before.changes(r.after) {
		before, after, b := r.before.items[i], r.after.items[i], s.buckets[c.nameAt(s, i.bucket)]
		switch {
		case before == "":
		case i.kind == aBucket && (b != nil || !r.final):
			c.faultf("%v was removed", i)
		case i.kind == aSetting && i.name != "lifecycle" && b != nil && b.settings[i.name] != nil: // rules are taken off while a run writes
			if containsAll(before, b.settings[i.name]) && !containsAll(after, b.settings[i.name]) {
				c.faultf("%v was %q, as at the source, and is %q", i, before, after)
			}
		case (i.kind == aUser || i.kind == aKey) && after == "":
			if !r.final || !r.identities || s.users()[i.name] != "" {
				c.faultf("%v was removed", i)
			}
		case i.kind == aKey && strings.HasSuffix(after, "rejected"):
			c.events["an access key is revoked"]++
		}
	}
}

func containsAll(text string, words []string) bool {
	return len(without(words, strings.Fields(text))) == 0
}

// opens reports whether anonymous clients may do at the source what an item stands for.
func (c *consolidation) opens(s *source, st *state, i item) bool {
	name := c.nameAt(s, i.bucket)
	b := s.buckets[name]
	if b == nil || !b.public {
		return false
	} else if i.kind != aVersion {
		return b.wide
	}
	return strings.HasPrefix(i.key, b.prefix) && slices.ContainsFunc(s.history(name, i.key), func(v version) bool { return strings.HasPrefix(st.items[i], v.fingerprint()) })
}

// checkOpenness finds what anonymous clients may do only since the run, and may not at the source.
func (c *consolidation) checkOpenness(r *run) {
	for i, public := range r.after.public {
		if !public || r.before.public[i] && r.before.items[i] == r.after.items[i] {
			continue
		}
		c.events["anonymous access is given"]++
		switch {
		case !c.opens(r.source, r.after, i):
			c.faultf("%v has become public, and is not at the source", i)
		case i.kind != aVersion && (c.wrote(r.after, i.bucket, local) || c.wrote(r.after, i.bucket, c.other(r.source).name)):
			c.faultf("%v has become public, and the bucket has objects of others", i)
		}
	}
}

// reports looks for a line about a key or a setting, or about the failure of its bucket.
func (r *run) reports(bucket, key, setting string) bool {
	return slices.ContainsFunc(r.lines, func(l line) bool {
		switch {
		case l.Bucket != bucket || l.Type == "note" || l.Type == "remove":
			return false
		case l.Key == "" && l.Item == "":
			return true
		}
		return key != "" && l.Key == key || setting != "" && strings.HasPrefix(l.Item, setting)
	})
}

// mentions looks for a line outside the buckets that has all of the words.
func (r *run) mentions(words ...string) bool {
	return slices.ContainsFunc(r.lines, func(l line) bool {
		text := strings.NewReplacer(",", " ", ":", " ", ";", " ", ". ", " ", "(", " ", ")", " ", `"`, " ").Replace(l.Item + " " + l.Reason + " ")
		return l.Bucket == "" && l.Type != "remove" && containsAll(text, words)
	})
}

func (c *consolidation) checkVersionsReported(r *run, name string) {
	s, bucket := r.source, r.source.rename(name)
	if !s.mayRead(name) {
		if s.buckets[name] != nil && !r.reports(bucket, "", "") && !r.mentions("key", "buckets") {
			c.faultf("the key may not read %s, and no line says so", name)
		}
		return
	}
	// A key of the destination may be limited to some buckets, so a 403 there hides one.
	if s.buckets[name] == nil && (s.split && !r.final || r.lied && r.lieDestination && r.lie == forbidden) {
		return
	}
	places := map[place]bool{}
	for _, v := range s.list(name) {
		places[place{bucket, v.Key}] = true
	}
	for p, history := range r.after.history {
		for _, v := range history {
			if p.bucket == bucket && (s.buckets[name] != nil || c.writers[v.item(bucket)] == s.name) {
				places[p] = true
			}
		}
	}
	for p := range places {
		want, is := s.history(name, p.key), r.after.history[p]
		sameTags := func(v version) bool {
			_, tags, _ := strings.Cut(r.after.items[v.item(bucket)], " tags=")
			return tags == s.tags[v.ETag] || c.owners[v.item(bucket)] == local
		}
		if slices.EqualFunc(want, is, func(a, b version) bool { return a.fingerprint() == b.fingerprint() && sameTags(b) }) {
			continue
		}
		c.events["a key differs"]++
		if !r.reports(bucket, p.key, "") {
			c.faultf("no line reports that %v has the versions %v, and %v at the source", p, is, want)
		}
		if len(want) > 0 && !want[0].marker() && (len(is) == 0 || is[0].ETag != want[0].ETag) && r.final && r.ok && len(r.ofType("acknowledged")) == 0 {
			c.faultf("the exit code is 0, and %v does not serve the source's object", p)
		}
	}
}

func (c *consolidation) checkSettingsReported(r *run, name string) {
	s, b, bucket := r.source, r.source.buckets[name], r.source.rename(name)
	if b == nil || !s.mayRead(name) {
		return
	}
	differs := map[string]bool{"versioning": r.after.setting(bucket, "versioning") != b.versioning}
	for _, setting := range []string{"tagging", "lifecycle", "object-lock"} {
		is, wanted := r.after.setting(bucket, setting), b.settings[setting] != nil || setting == "object-lock" && b.locking
		differs[setting] = wanted != (is != "") || !containsAll(is, b.settings[setting])
	}
	for p, history := range r.after.history {
		i := r.after.current(p)
		if p.bucket == bucket && !history[0].marker() && has(s.history(name, p.key), history[0]) {
			differs["policy"] = differs["policy"] || r.after.public[i] != c.opens(s, r.after, i)
		}
	}
	for _, i := range []item{{kind: aListing, bucket: bucket}, {kind: aWrite, bucket: bucket}} {
		differs["policy"] = differs["policy"] || r.after.public[i] != c.opens(s, r.after, i)
	}
	for setting, differs := range differs {
		if !differs {
			continue
		}
		c.events["a setting differs"]++
		if !r.reports(bucket, "", setting) {
			c.faultf("no line reports that %s of %s is %q; the source has %+v", setting, bucket, r.after.setting(bucket, setting), *b)
		}
	}
}

// checkUsersReported compares the buckets that each of the source's keys can list with those at the source.
func (c *consolidation) checkUsersReported(r *run) {
	s := r.source
	users, to := s.users(), c.to.withSalt(s.salt)
	for i, value := range r.after.items {
		if i.kind == aKey && c.owners[i] == s.name && users[i.name] == "" && !strings.HasSuffix(value, "rejected") && !r.lied && !s.split {
			c.faultf("%v works, and the source has removed it", i)
		}
	}
	for key, user := range users {
		value := r.after.items[item{kind: aKey, name: key}]
		conflict := slices.ContainsFunc(r.lines, func(l line) bool { return l.Item == "user "+user && l.Type != "changed" })
		if !strings.HasSuffix(value, s.salt) || s.split && conflict {
			c.events["a key conflicts"]++
			if !r.mentions(key) && !r.mentions(user) {
				c.faultf("no line reports that the access key %s is %q", key, value)
			}
			continue
		}
		for _, bucket := range r.after.buckets() {
			name := c.nameAt(s, bucket)
			lists := to.send(key, request{method: "HEAD", target: bucket}).status == 200
			foreign := name == "" || c.wrote(r.after, bucket, c.other(s).name) || c.owners[item{kind: aBucket, bucket: bucket}] != s.name && c.wrote(r.after, bucket, local)
			switch allowed := s.reach[user] == "*" || s.reach[user] == name; {
			case r.after.public[item{kind: aListing, bucket: bucket}]:
			case lists && foreign:
				c.events["a user reaches objects of others"]++
				if !r.mentions(user, bucket) && !r.lied {
					c.faultf("no line reports that %s reaches %s", key, bucket)
				}
			case lists && !allowed:
				c.faultf("%s lists %s, and may not at the source", key, bucket)
			case !lists && allowed && name != "" && !r.mentions(user):
				c.faultf("no line reports that %s cannot list %s", key, bucket)
			}
		}
	}
}

// checkUndo finds what a run removed or replaced and its undo did not bring back, and what has become public.
func (c *consolidation) checkUndo(r, undo *run) {
	meanwhile := r.after.changes(undo.before)
	// Rules would expire what comes back, and a policy could open it.
	heldBack := func(setting string) bool { return setting == "lifecycle" || setting == "policy" }
	if !undo.ended || len(meanwhile) == 0 && slices.ContainsFunc(undo.ofType("failed"), func(l line) bool { return !heldBack(l.Item) }) {
		c.faultf("the undo failed")
	}
	for _, i := range r.before.changes(r.after) {
		want, restored := r.before.items[i], undo.after.items[i] == r.before.items[i]
		if i.kind == aVersion { // its id may be new
			restored = slices.ContainsFunc(undo.after.history[place{i.bucket, i.key}], func(v version) bool { return undo.after.items[v.item(i.bucket)] == want })
		}
		guarded := i.kind == aSetting && heldBack(i.name)
		b := r.source.buckets[c.nameAt(r.source, i.bucket)]
		switch {
		case want == "":
		case restored:
			c.events["an item is brought back: "+i.kind]++
		case !r.final && i.kind != aVersion: // only a final run keeps settings and identities
		case i.name == "publicAccessBlock" && r.after.items[item{kind: aBucket, bucket: i.bucket}] != "": // it follows the policy
		case slices.ContainsFunc(meanwhile, func(m item) bool { return m.kind == i.kind && m.bucket == i.bucket && m.key == i.key }) && len(undo.ofType("failed")) > 0:
		case i.name == "lifecycle" && b != nil && b.rules != "" && r.reports(i.bucket, "", i.name): // the run has only suspended them
		case i.name == "versioning" && undo.before.setting(i.bucket, "object-lock") != "" && undo.reports(i.bucket, "", i.name): // object lock keeps it enabled
		case (guarded || len(meanwhile) > 0) && undo.reports(i.bucket, i.key, i.name):
		default:
			c.faultf("the undo did not bring back %v: it was %q and is %q", i, want, undo.after.items[i])
		}
	}
	for i, public := range undo.after.public {
		wasPublic := func(st *state) bool {
			return st.public[i] && st.items[i] == undo.after.items[i]
		}
		if public && !wasPublic(undo.before) && !wasPublic(r.before) && !c.opens(r.source, undo.after, i) {
			c.faultf("the undo has made %v public", i)
		}
	}
}

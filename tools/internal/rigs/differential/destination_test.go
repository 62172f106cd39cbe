//go:build integration

package differential

import (
	"fmt"
	"strings"

	"ashlar/tools/identity"
)

// local owns what the destination's administrator and its clients made.
const local = "the destination"

// populate gives the destination buckets and users of its own, some with the names of the sources'.
func (c *consolidation) populate() {
	for _, name := range []string{"private", "data", "web"} {
		if name != "private" && !c.oneIn(3) {
			continue
		}
		c.to.do("PUT", c.prefix+name, "")
		if c.oneIn(2) {
			c.to.do("PUT", c.prefix+name+"|versioning", versioning("Enabled"))
		}
		c.to.do("PUT", c.prefix+name+"/"+pick(c.world, sharedKeys), fmt.Sprint(c.next()))
	}
	user, policy := pick(c.world, []string{"ann", "bob", "dan"}), pick(c.world, []string{"of-ann", "of-bob", "own"})
	c.to.administer("CreateUser", "UserName", user)
	c.to.giveKey(user, pick(c.world, []string{user, "app"}))
	c.to.administer("CreatePolicy", "PolicyName", policy, "PolicyDocument", jsonOf(policyOf(rule("Allow", "s3:*", c.prefix+"private*"))))
	_, err := c.to.iam().Attach(c.t.Context(), policy, identity.Whom{User: user}, false)
	must(c.t, err)
	if c.oneIn(3) {
		c.to.administer("CreateGroup", "GroupName", "staff")
		c.to.administer("AddUserToGroup", "GroupName", "staff", "UserName", user)
	}
	c.attribute(c.to.state(), local)
}

// useDestination does what a client or the administrator might, also to what was imported.
func (c *consolidation) useDestination() {
	name, key := pick(c.world, c.now.buckets()), pick(c.world, append([]string{"client", "pub/client"}, sharedKeys...))
	history := c.now.history[place{name, key}]
	var claimed item // it is the administrator's even if its value stays
	switch n := c.IntN(12); {
	case n < 1 && len(history) > 0:
		c.count("a client deletes a key")
		c.to.do("DELETE", name+"/"+key, "")
	case n < 3 && len(history) > 0 && !history[0].marker():
		c.count("a client tags a version")
		c.to.do("PUT", name+"/"+key+"|tagging", tagging(fmt.Sprint("client=", c.next())))
	case n < 6:
		c.count("a client writes")
		c.to.do("PUT", name+"/"+key, fmt.Sprint(c.next()))
	case n < 7:
		c.count("a client begins an upload")
		c.to.upload(name+"/"+key, []string{"part"})
	case n < 11:
		settings := map[string]string{
			"tagging":   tagging(fmt.Sprint("administrator=", c.next())),
			"lifecycle": lifecycle(1000 + c.next()),
			"policy":    forEverybody(rule("Deny", "s3:GetObject", fmt.Sprint(name, "/nothing", c.next()))),
			"publicAccessBlock": "<PublicAccessBlockConfiguration><BlockPublicAcls>true</BlockPublicAcls><IgnorePublicAcls>true</IgnorePublicAcls>" +
				"<BlockPublicPolicy>true</BlockPublicPolicy><RestrictPublicBuckets>true</RestrictPublicBuckets></PublicAccessBlockConfiguration>",
		}
		claimed = item{aSetting, name, "", pick(c.world, keysOf(settings))}
		c.count("the administrator sets " + claimed.name)
		c.to.do("PUT", name+"|"+claimed.name, settings[claimed.name])
	default:
		users := map[string]bool{}
		for i := range c.now.items {
			if i.kind == aUser {
				users[i.name] = true
			}
		}
		c.count("the administrator gives a user a policy")
		c.to.administer("PutUserPolicy", "UserName", pick(c.world, keysOf(users)), "PolicyName", fmt.Sprint("own", c.next()),
			"PolicyDocument", jsonOf(policyOf(rule("Deny", "s3:*", "nothing"))))
	}
	c.attribute(c.to.state(), local)
	if claimed.kind != "" {
		c.owners[claimed] = local
	}
}

// attribute continues with a later state, and notes who made the changes.
func (c *consolidation) attribute(later *state, who string) {
	for _, i := range c.now.changes(later) {
		before, after := c.now.items[i], later.items[i]
		c.owners[i] = who
		if after == "" {
			delete(c.owners, i)
		}
		data, _, _ := strings.Cut(after, " tags=")
		if i.kind == aVersion && !strings.HasPrefix(before, data) {
			c.writers[i], c.written[i] = who, c.step
		}
		if i.kind == aSetting && after != "" {
			c.written[i] = c.step
		}
	}
	c.now = later
	c.step++
}

// wrote reports whether a bucket has objects of a writer.
func (c *consolidation) wrote(st *state, bucket, writer string) bool {
	for p, history := range st.history {
		for _, v := range history {
			if p.bucket == bucket && !v.marker() && c.writers[v.item(bucket)] == writer {
				return true
			}
		}
	}
	return false
}

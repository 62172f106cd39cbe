package minioiam

import (
	"cmp"
	"slices"
)

const gone = "the export no longer has it"

// removeAll reports what earlier runs brought and the export no longer has. A final run removes it.
func (r *run) removeAll() {
	attachments := map[*entity]int{}
	for _, kind := range []string{kindUser, kindGroup, kindPolicy} {
		for source, e := range sorted(r.has.imported[kind]) {
			for _, p := range e.policies {
				attachments[p]++
			}
			err := r.removeKeys(e)
			if item := itemOf(kind, source); err == nil && r.wants[kind][source] == nil {
				switch kind {
				case kindUser:
					err = r.removeUser(item, e)
				case kindGroup:
					err = r.removeGroup(item, e)
				default:
					err = r.removePolicy(item, e, e.AttachmentCount > attachments[e])
				}
			}
			r.count(new(int), itemOf(kind, source), err)
		}
	}
}

// removes reports an item, and whether to remove it. kept is the reason not to, if there is one.
func (r *run) removes(item, kept string) bool {
	switch {
	case kept != "":
		r.report(Changed, item, gone+", but it was kept, because "+kept)
	case r.Final:
		r.report(Remove, item, gone)
	default:
		r.report(Changed, item, gone+": it gives no access, and --final removes it")
	}
	return r.Final && kept == ""
}

func (r *run) removeKeys(u *entity) error {
	for _, k := range u.keys {
		if id := k.AccessKeyId; r.manages(u, k) && !r.exports(id) && r.removes("access key "+id, "") {
			if err := r.deleteKey(u, id); err != nil {
				return err
			}
		}
	}
	return nil
}

// hasOwn reports whether an administrator has given a user or group a policy or a group.
func hasOwn(e *entity) bool {
	return len(sources(e.policies))+len(sources(e.groups)) < len(e.policies)+len(e.groups) ||
		slices.ContainsFunc(e.inline, func(name string) bool { return inlineDocuments[name] == nil })
}

// removeUser removes a user that revoke has suspended.
func (r *run) removeUser(item string, u *entity) error {
	if err := cmp.Or(r.link(kindUser, u, nil, nil), r.setInline(kindUser, u, rootPolicy, false)); err != nil {
		return err
	}
	kept := ""
	if hasOwn(u) || slices.ContainsFunc(u.keys, func(k key) bool { return !r.manages(u, k) }) {
		kept = "it has keys, policies or groups that may be from here; it is suspended"
	}
	if !r.removes(item, kept) || r.DryRun {
		return nil
	}
	_, err := r.client.DeleteUser(r.ctx, u.name(), true) // with the keys that could not move to another user
	return err
}

func (r *run) removeGroup(item string, g *entity) error {
	var members page
	if err := cmp.Or(r.link(kindGroup, g, nil, nil), r.list(&members, "GetGroup", "GroupName", g.name())); err != nil {
		return err
	}
	kept := ""
	if users := members.Result.Users; hasOwn(g) || len(sources(users)) < len(users) {
		kept = "it has members or policies from here"
	}
	if !r.removes(item, kept) {
		return nil
	}
	if err := r.setInline(kindGroup, g, disabledPolicy, false); err != nil {
		return err
	}
	return r.write("DeleteGroup", "GroupName", g.name())
}

func (r *run) removePolicy(item string, p *entity, usedHere bool) error {
	if !r.removes(item, map[bool]string{true: "a user, group or role from here has it"}[usedHere]) {
		return nil
	}
	if err := r.deleteOldVersions(p); err != nil {
		return err
	}
	return r.write("DeletePolicy", "PolicyArn", p.Arn)
}

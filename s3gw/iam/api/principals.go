package api

import (
	"strings"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/s3"
)

func createPrincipal(s directory.Sort) func(*query, *s3.Writer) error {
	return func(q *query, w *s3.Writer) error {
		p := &directory.Principal{Name: q.get(word(s) + "Name"), Path: q.or("Path", "/"), Boundary: q.get("PermissionsBoundary"),
			Origin: q.get("Origin"), Note: q.get("Note")}
		if s == directory.Role {
			seconds, err := q.number("MaxSessionDuration", directory.SessionSecondsDefault, directory.SessionSecondsDefault, directory.SessionSecondsMax)
			if err != nil {
				return err
			}
			p.Trust, p.Description, p.SessionSecondsMax = q.get("AssumeRolePolicyDocument"), q.get("Description"), uint32(seconds)
		}
		p, err := q.directory.Create(q.ctx, q.account, s, p)
		if err != nil {
			return err
		}
		return q.writePrincipal(w, s, word(s), p)
	}
}

func getUser(q *query, w *s3.Writer) error {
	name := q.selfName()
	switch {
	case name == "" && q.Sender.Kind == iam.Root:
		w.Open("User")
		w.Raw("UserId", q.account.ID)
		w.Text("Arn", q.Sender.ARN)
		w.Close("User")
		return nil
	case name == "":
		return s3.E(s3.ValidationError, "Must specify userName when calling with non-User credentials")
	}
	return q.writeNamed(w, directory.User, "User", name)
}

func getRole(q *query, w *s3.Writer) error {
	return q.writeNamed(w, directory.Role, "Role", q.get("RoleName"))
}

func (q *query) writeNamed(w *s3.Writer, s directory.Sort, element, name string) error {
	p, err := q.directory.Get(q.ctx, q.account, s, name)
	if err != nil {
		return err
	}
	return q.writePrincipal(w, s, element, p)
}

func getGroup(q *query, w *s3.Writer) error {
	marker, limit, err := q.page()
	if err != nil {
		return err
	}
	p, err := q.directory.Get(q.ctx, q.account, directory.Group, q.get("GroupName"))
	if err != nil {
		return err
	}
	users, next, err := q.directory.Members(q.ctx, q.account, p.Name, marker, limit)
	if err != nil {
		return err
	}
	if err := q.writePrincipal(w, directory.Group, "Group", p); err != nil {
		return err
	}
	return writePage(w, "Users", users, next, func(u *directory.Principal) error {
		return q.writePrincipal(w, directory.User, "member", u)
	})
}

func listPrincipals(s directory.Sort) func(*query, *s3.Writer) error {
	return func(q *query, w *s3.Writer) error {
		marker, limit, err := q.page()
		if err != nil {
			return err
		}
		list, next, err := q.directory.List(q.ctx, q.account, s, q.or("PathPrefix", "/"), marker, limit)
		if err != nil {
			return err
		}
		return writePage(w, word(s)+"s", list, next, func(p *directory.Principal) error {
			p.Boundary = "" // lists do not include it
			return q.writePrincipal(w, s, "member", p)
		})
	}
}

func rename(s directory.Sort) func(*query, *s3.Writer) error {
	return func(q *query, _ *s3.Writer) error {
		name, newName, newPath := q.get(word(s)+"Name"), q.get("New"+word(s)+"Name"), q.get("NewPath")
		switch {
		case q.mark() == directory.Mark{}:
			return q.directory.Rename(q.ctx, q.account, s, name, newName, newPath)
		case newName != "" || newPath != "":
			return s3.E(s3.ValidationError, "Change the name or path in one request, and Origin in another.")
		}
		return q.directory.MarkPrincipal(q.ctx, q.account, s, name, q.mark())
	}
}

func (q *query) mark() directory.Mark {
	return directory.Mark{Origin: q.get("Origin"), Note: q.get("Note")}
}

func deletePrincipal(s directory.Sort) func(*query, *s3.Writer) error {
	return func(q *query, _ *s3.Writer) error {
		return q.directory.Delete(q.ctx, q.account, s, q.get(word(s)+"Name"))
	}
}

func updateRole(q *query, _ *s3.Writer) error {
	var description *string
	if v, ok := q.values["Description"]; ok {
		description = &v
	}
	var seconds *uint32
	if _, ok := q.values["MaxSessionDuration"]; ok {
		n, err := q.number("MaxSessionDuration", 0, directory.SessionSecondsDefault, directory.SessionSecondsMax)
		if err != nil {
			return err
		}
		seconds = new(uint32(n))
	}
	return q.directory.UpdateRole(q.ctx, q.account, q.get("RoleName"), description, seconds)
}

// listNames serves a page of a sorted list of names that a principal has.
func listNames(s directory.Sort, element string, names func(*directory.Principal) []string,
	write func(*query, *s3.Writer, string) error) func(*query, *s3.Writer) error {
	return func(q *query, w *s3.Writer) error {
		p, err := q.directory.Get(q.ctx, q.account, s, q.get(word(s)+"Name"))
		if err != nil {
			return err
		}
		list, next, err := q.slice(names(p))
		if err != nil {
			return err
		}
		return writePage(w, element, list, next, func(name string) error { return write(q, w, name) })
	}
}

func writeGroup(q *query, w *s3.Writer, name string) error {
	return q.writeNamed(w, directory.Group, "member", name)
}

func inlineNames(p *directory.Principal) (names []string) {
	for _, doc := range p.Inline {
		names = append(names, doc.Name)
	}
	return names
}

func writeName(_ *query, w *s3.Writer, name string) error {
	w.Text("member", name)
	return nil
}

func writeAttached(q *query, w *s3.Writer, as string) error {
	arn, err := q.directory.PolicyARN(q.ctx, q.account, as)
	if err != nil || !strings.HasPrefix(arn[strings.Index(arn, ":policy")+len(":policy"):], q.or("PathPrefix", "/")) {
		return err
	}
	w.Open("member")
	w.Text("PolicyName", directory.AttachedName(as))
	w.Text("PolicyArn", arn)
	w.Close("member")
	return nil
}

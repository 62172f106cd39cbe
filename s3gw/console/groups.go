package console

func (v *visit) groups() error {
	list, err := v.listOf(principal{}, "ListGroups", v.query.Get("after"))
	if err != nil {
		return err
	}
	return v.page("groups", "Groups", list)
}

func (v *visit) createGroup() error {
	g := principal{"Group", v.field("name")}
	return v.created("group", g.URL(), v.iamOn(g, "CreateGroup", nil))
}

type groupPage struct {
	principalPage
	Members iamList
	// Users are suggested as new members.
	Users []string
}

func (v *visit) group() error {
	g := principal{"Group", v.query.Get("group")}
	members, err := v.listOf(g, "GetGroup", v.query.Get("after"))
	if err != nil {
		return err
	}
	return v.page("group", "Group "+g.Name, groupPage{v.principalPage(g), members, v.sectionOf(principal{}, "ListUsers", "").Value.Users})
}

func (v *visit) changeGroup() error {
	g := principal{"Group", v.query.Get("group")}
	v.back = g.URL()
	return v.change(g, v.field("user"), g.Name)
}

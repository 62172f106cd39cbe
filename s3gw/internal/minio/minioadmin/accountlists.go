package minioadmin

import (
	"slices"
	"strings"
	"time"

	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/minioapi"
	"ashlar/s3gw/s3"
)

type accountInfo struct {
	ParentUser    string    `json:"parentUser"`
	AccountStatus string    `json:"accountStatus"`
	ImpliedPolicy bool      `json:"impliedPolicy"`
	AccessKey     string    `json:"accessKey"`
	Policy        string    `json:"policy,omitempty"`
	Name          string    `json:"name,omitempty"`
	Description   string    `json:"description,omitempty"`
	Expiration    time.Time `json:"expiration,omitzero"`
	UserType      string    `json:"userType,omitempty"`
	UserProvider  string    `json:"userProvider,omitempty"`
}

func describeAccount(p *principal, id string, k *directory.AccessKey) accountInfo {
	info := accountInfo{ParentUser: p.shown, AccountStatus: "off", ImpliedPolicy: k.Scope == "", AccessKey: id,
		Name: k.Name, Description: k.Description, Expiration: time.Unix(k.ExpiresS, 0).UTC()}
	if k.Active {
		info.AccountStatus = "on"
	}
	return info
}

func (c *call) accountsOf(p *principal) (list []accountInfo, err error) {
	if !p.hasKeys() || slices.Equal(p.row.Keys, []string{p.shown}) {
		return nil, nil
	}
	ids, keys, err := c.Directory.Keys(c.ctx, c.account, p.name)
	for i, id := range ids {
		if id != p.shown {
			list = append(list, describeAccount(p, id, keys[i]))
		}
	}
	slices.SortFunc(list, func(a, b accountInfo) int { return strings.Compare(a.AccessKey, b.AccessKey) })
	return list, err
}

func listAccounts(c *call) (any, error) {
	p, err := c.findParent(c.Query.Value("user"))
	if err != nil {
		return nil, err
	}
	if err := c.permitOrSelf(p, "ListAccessKeys"); err != nil {
		return nil, err
	}
	list, err := c.accountsOf(p)
	return map[string]any{"accounts": list}, err
}

// listAccessKeys has no temporary credentials to show: they are not stored.
func listAccessKeys(c *call) (any, error) {
	kind := c.Query.Value("listType")
	if !slices.Contains([]string{"all", "users-only", "sts-only", "svcacc-only"}, kind) {
		return nil, invalid("listType must be all, users-only, sts-only or svcacc-only.")
	}
	users, err := c.listedParents()
	if is(err, s3.AccessDenied) && c.Query.Value("all") == "true" {
		return nil, s3.E(s3.AccessDenied, "Access Denied.") // after exactly these words, mc asks for the sender's own keys
	}
	if err != nil {
		return nil, err
	}
	type keys struct {
		ServiceAccounts []accountInfo `json:"serviceAccounts"`
	}
	out := map[string]keys{}
	for _, p := range users {
		var list []accountInfo
		if kind == "all" || kind == "svcacc-only" {
			if list, err = c.accountsOf(p); err != nil {
				return nil, err
			}
		}
		if kind == "all" || kind == "users-only" || len(list) > 0 {
			out[p.shown] = keys{list}
		}
	}
	return out, nil
}

// listedParents returns the users whose keys are asked for, as far as they exist.
func (c *call) listedParents() (users []*principal, err error) {
	names := c.values("users")
	if c.Query.Value("all") == "true" {
		if err := c.rejectDenied("admin:ListUsers"); err != nil {
			return nil, err
		}
		if users, err = c.all(directory.User); err != nil {
			return nil, err
		}
		users = slices.DeleteFunc(users, func(p *principal) bool { return !p.hasKeys() })
		for _, p := range users {
			if err := c.permitListed(p, "ListAccessKeys"); err != nil {
				return nil, err
			}
		}
		if !c.Sender.IsFullRoot() {
			return users, nil
		}
		names = nil // the root is listed although it has no user yet
	}
	if len(names) == 0 {
		names = []string{""}
	}
	for _, name := range names {
		p, err := c.findParent(name)
		if err == nil {
			err = c.permitOrSelf(p, "ListAccessKeys")
		}
		if err != nil {
			return nil, err
		}
		if p.hasKeys() || c.isRootKey(p.shown) {
			users = append(users, p)
		}
	}
	return users, nil
}

func (c *call) inspectAccount() (info accountInfo, err error) {
	p, k, err := c.findAccount(c.permitOrSelf, "ListAccessKeys")
	if err != nil {
		return info, err
	}
	texts := []string{k.Scope}
	if k.Scope == "" {
		if texts, err = c.documentsOf(p); err != nil {
			return info, err
		}
	}
	doc, err := minioapi.ShownPolicy(texts...)
	info = describeAccount(p, c.Query.Value("accessKey"), k)
	info.Policy = string(doc)
	if k.ExpiresS == 0 {
		info.Expiration = time.Time{}
	}
	return info, err
}

func getAccount(c *call) (any, error) { return c.inspectAccount() }

func getAccessKey(c *call) (any, error) {
	info, err := c.inspectAccount()
	info.UserType, info.UserProvider = "Service Account", "builtin"
	return info, err
}

// documentsOf returns the policies that a user has itself or through its groups, as far as the sender may read them.
func (c *call) documentsOf(user *principal) (texts []string, err error) {
	holders := []*principal{user}
	for _, name := range user.row.Groups {
		g, err := c.find(directory.Group, name)
		if err != nil {
			return nil, err
		}
		holders = append(holders, g)
	}
	self := c.isSelfService(user, "GetPolicyVersion")
	for _, p := range holders {
		for _, doc := range p.row.GetInline() {
			if doc.Name != minioapi.DisabledPolicy && c.permitOn(p, "Get"+p.word()+"Policy") == nil {
				texts = append(texts, doc.Text)
			}
		}
		for _, attached := range p.row.GetAttached() {
			m, err := c.attachedPolicy(attached)
			if err != nil {
				return nil, err
			}
			if (self || c.permit(m.params(), "GetPolicyVersion") == nil) && !slices.Contains(texts, m.text) {
				texts = append(texts, m.text)
			}
		}
	}
	return texts, nil
}

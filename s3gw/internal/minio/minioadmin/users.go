package minioadmin

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"ashlar/daemon/meta"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/minioapi"
	"ashlar/s3gw/s3"
)

// addUser also replaces the secret of a user that exists, and enables it.
func addUser(c *call) (any, error) {
	name := c.Query.Value("accessKey")
	c.record(name)
	p, err := c.find(directory.User, name)
	if err != nil {
		return nil, err
	}
	replaces, actions := slices.Contains(p.row.GetKeys(), name), []string{"ImportAccessKey", "CreateAccessKey"}
	if replaces {
		actions = append(actions, "DeleteAccessKey")
	}
	self := c.isSelfService(p, actions...)
	if !self {
		if err := c.permitOn(p, append(actions, "CreateUser")...); err != nil {
			return nil, err
		}
	}
	var body struct{ SecretKey, Status string }
	if err := c.decode(&body); err != nil {
		return nil, err
	}
	status := cmp.Or(body.Status, enabled)
	c.record(name, "Status", status)
	switches, err := c.checkNewStatus(p, status)
	if err != nil {
		return nil, err
	}
	key := directory.ImportedKey{ID: name, Secret: body.SecretKey, Origin: minioapi.Origin, Inactive: status == disabled}
	if err := c.checkUserKey(p, key); err != nil {
		return nil, err
	}
	if p.row == nil {
		if err := c.create(p); err != nil {
			return nil, err
		}
	}
	if replaces {
		err = c.Directory.EditKey(c.ctx, c.account, p.name, name, func(k *directory.ImportedKey) { k.Secret = key.Secret })
	} else {
		_, err = c.Directory.ImportKey(c.ctx, c.account, p.name, key)
	}
	if err == nil && switches {
		err = c.storeStatus(p, status)
	}
	return nil, racedIfExists(err)
}

// checkNewStatus reports whether a user gets another status, if the sender may give it that.
func (c *call) checkNewStatus(p *principal, status string) (switches bool, err error) {
	if status != enabled && status != disabled {
		return false, invalid("The status must be enabled or disabled.")
	}
	now := enabled
	if p.row != nil {
		if now, err = c.status(p); err != nil {
			return false, err
		}
	}
	if now == status {
		return false, nil
	}
	action := "admin:EnableUser"
	if status == disabled {
		action = "admin:DisableUser"
	}
	if err := c.rejectDenied(action); err != nil {
		return false, err
	}
	return true, c.permitOn(p, statusActions(p, status)...)
}

// checkUserKey runs before the user is created, so that a rejected key leaves no user behind.
func (c *call) checkUserKey(p *principal, key directory.ImportedKey) error {
	if err := checkCredentials(key); err != nil {
		return err
	}
	_, err := c.Directory.CheckImport(c.ctx, c.account, p.name, key)
	if is(err, s3.EntityAlreadyExists) && p.row == nil {
		// Another request may just have created this user, and under another name in IAM.
		if now, err := c.find(directory.User, p.shown); err != nil || now.row != nil {
			return cmp.Or(err, errRaced)
		}
	}
	if is(err, s3.EntityAlreadyExists) || err == nil && p.row != nil && !p.exists() {
		return coded(s3.AccessDenied, "XMinioInvalidIAMCredentials",
			"The name %q is taken by a root key, another access key, or a user of an identity provider. Choose another.", key.ID)
	}
	return err
}

// checkCredentials gives the errors of an id or a secret MinIO's codes.
func checkCredentials(key directory.ImportedKey) error {
	const anySecret = "12345678"
	if err := (directory.ImportedKey{ID: key.ID, Secret: anySecret}).Check(); err != nil {
		return coded(s3.InvalidArgument, "XMinioAdminInvalidAccessKey", "The access key is invalid: %s", s3.Classify(err).Text())
	}
	if err := (directory.ImportedKey{ID: key.ID, Secret: key.Secret}).Check(); err != nil {
		return coded(s3.InvalidArgument, "XMinioAdminInvalidSecretKey", "The secret key is invalid: %s", s3.Classify(err).Text())
	}
	return nil
}

type userInfo struct {
	PolicyName string    `json:"policyName,omitempty"`
	Status     string    `json:"status"`
	MemberOf   []string  `json:"memberOf,omitempty"`
	UpdatedAt  time.Time `json:"updatedAt"`
}

// readsOfUser are the IAM actions that show what userInfo has.
var readsOfUser = []string{"GetUser", "ListAttachedUserPolicies", "ListGroupsForUser", "ListAccessKeys"}

func (c *call) describeUser(p *principal) (info userInfo, err error) {
	policies, err := c.policiesOf(p)
	if err != nil {
		return info, err
	}
	info = userInfo{PolicyName: strings.Join(policies, ","), UpdatedAt: p.created()}
	if info.MemberOf, err = c.groupsOf(p); err != nil {
		return info, err
	}
	info.Status, err = c.status(p)
	return info, err
}

func getUser(c *call) (any, error) {
	p, err := c.find(directory.User, c.Query.Value("accessKey"))
	if err == nil && !c.isSelfService(p, readsOfUser...) {
		err = c.demand(p, readsOfUser...)
	}
	if err != nil {
		return nil, err
	}
	return c.describeUser(p)
}

func listUsers(c *call) (any, error) {
	users, err := c.all(directory.User)
	if err != nil {
		return nil, err
	}
	infos := map[string]userInfo{}
	for _, p := range users {
		if !p.exists() {
			continue
		}
		if err := c.permitListed(p, readsOfUser...); err != nil {
			return nil, err
		}
		if infos[p.shown], err = c.describeUser(p); err != nil {
			return nil, err
		}
	}
	return infos, nil
}

func setUserStatus(c *call) (any, error) {
	return nil, c.setStatus(directory.User, c.Query.Value("accessKey"))
}

// removeUser deletes the access keys first, so that none outlasts a denial of the user.
func removeUser(c *call) (any, error) {
	name := c.Query.Value("accessKey")
	c.record(name)
	c.revoking()
	p, err := c.find(directory.User, name)
	if err != nil {
		return nil, err
	}
	if err := c.demand(p, "DeleteUser", "DeleteAccessKey"); err != nil {
		return nil, c.confirmGone(err)
	}
	if err := c.permitUnlinking(p); err != nil {
		return nil, err
	}
	for _, id := range p.row.Keys {
		if err := c.Directory.DeleteKey(c.ctx, c.account, p.name, id); meta.IgnoreUnsaved(err) != nil && !is(err, s3.NoSuchEntity) {
			return nil, err
		}
	}
	if err = c.Directory.DeleteWithPolicies(c.ctx, c.account, directory.User, p.name); is(err, s3.DeleteConflict) {
		return nil, errRaced // it has a new key
	}
	return nil, err
}

// permitUnlinking checks the permissions for what goes with a user or group that is deleted.
func (c *call) permitUnlinking(p *principal) error {
	for _, attached := range p.row.Attached {
		m, err := c.attachedPolicy(attached)
		if err == nil {
			err = c.permitLink("Detach", p, m.arn)
		}
		if err != nil {
			return err
		}
	}
	for _, group := range p.row.Groups {
		if err := c.permit(map[string]string{"GroupName": group}, "RemoveUserFromGroup"); err != nil {
			return err
		}
	}
	if len(p.row.Inline) > 0 {
		return c.permitOn(p, "Delete"+p.word()+"Policy")
	}
	return nil
}

package minioadmin

import (
	"slices"

	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/minioapi"
)

// The statuses of users and groups.
const (
	enabled  = "enabled"
	disabled = "disabled"
)

// status is also disabled for a user whose own access key was deactivated through IAM.
func (c *call) status(p *principal) (string, error) {
	if p.hasInline(minioapi.DisabledPolicy) {
		return disabled, nil
	}
	if !slices.Contains(p.row.Keys, p.shown) {
		return enabled, nil
	}
	k, err := c.Directory.FindKey(c.ctx, c.account, p.shown)
	if !k.GetActive() {
		return disabled, err
	}
	return enabled, nil
}

func (c *call) setStatus(sort directory.Sort, name string) error {
	status := c.Query.Value("status")
	c.record(name, "Status", status)
	if status != enabled && status != disabled {
		return invalid("The status must be enabled or disabled.")
	}
	p, err := c.find(sort, name)
	if err != nil {
		return err
	}
	if status == disabled {
		c.adminAction = "admin:Disable" + p.word()
		c.revoking()
	}
	if err := c.demand(p, statusActions(p, status)...); err != nil {
		return err
	}
	return c.storeStatus(p, status)
}

// statusActions are the IAM actions that storeStatus stands for.
func statusActions(p *principal, status string) []string {
	actions := []string{"Delete" + p.word() + "Policy"}
	if status == disabled {
		actions[0] = "Put" + p.word() + "Policy"
	}
	if p.sort == directory.User {
		actions = append(actions, "UpdateAccessKey")
	}
	return actions
}

// storeStatus leaves the status of service accounts alone: the denial stops them, and each is as
// before when the user is enabled again.
func (c *call) storeStatus(p *principal, status string) error {
	return c.Directory.SetDenial(c.ctx, c.account, p.sort, p.name, minioapi.DisabledPolicy, p.shown, status == disabled)
}

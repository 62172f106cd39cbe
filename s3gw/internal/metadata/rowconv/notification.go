package rowconv

import (
	"ashlar/s3gw/notify"
	"ashlar/s3gw/store/row"
)

func Notification(m *row.Notification) *notify.Config {
	if m == nil {
		return nil
	}
	c := &notify.Config{}
	for _, r := range m.Rules {
		c.Rules = append(c.Rules, notify.Rule{ID: r.Id, Kind: notify.Kind(r.Kind), ARN: r.Arn, Events: r.Events, Prefix: r.Prefix, Suffix: r.Suffix})
	}
	return c
}

func RowNotification(c *notify.Config) *row.Notification {
	if c == nil {
		return nil
	}
	m := &row.Notification{}
	for _, r := range c.Rules {
		m.Rules = append(m.Rules, &row.NotificationRule{
			Id: r.ID, Kind: row.NotificationRule_Kind(r.Kind), Arn: r.ARN, Events: r.Events, Prefix: r.Prefix, Suffix: r.Suffix,
		})
	}
	return m
}

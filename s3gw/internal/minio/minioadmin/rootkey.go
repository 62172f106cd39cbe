package minioadmin

import (
	"context"
	"log/slog"
	"strings"
	"time"

	"ashlar"
	"ashlar/s3gw/iam/directory"
)

// WarnOfEarlierAccounts logs the root's active service accounts that predate its secret: at the start
// and after each new secret, until ctx ends. Whoever knew a leaked secret may have created them.
// It also logs those that record no root key, because no change of the root key stops them.
func (s *Server) WarnOfEarlierAccounts(ctx context.Context, log *slog.Logger) {
	checked := ""
	for ashlar.Sleep(ctx, time.Second) == nil {
		secret := s.Directory.RootSecret()
		if secret == checked {
			continue
		}
		earlier, unbound, err := s.earlierAccounts(ctx)
		if err != nil { // the metadata is not available yet
			continue
		}
		checked = secret
		if len(earlier) > 0 {
			log.Warn("the root secret was replaced, and service accounts that were created before still work", "access_keys", strings.Join(earlier, " "),
				"remedy", "remove each with `mc admin accesskey rm`, or give it a new secret with `mc admin accesskey edit`; "+
					"after a leak, also check the audit log for new users and policies")
		}
		if len(unbound) > 0 {
			log.Warn("service accounts of the root key will keep working even if the root key gets another id", "access_keys", strings.Join(unbound, " "),
				"remedy", "give their applications new keys with the same permissions, and then delete these with `ashlar key delete`")
		}
	}
}

func (s *Server) earlierAccounts(ctx context.Context) (earlier, unbound []string, err error) {
	c := &call{Server: s, Directory: s.Directory, ctx: ctx, account: s.Directory.Operator()}
	p, err := c.find(directory.User, s.Directory.RootKey())
	if err != nil || p.row == nil {
		return nil, nil, err
	}
	ids, keys, err := s.Directory.Keys(ctx, c.account, p.name)
	if err != nil {
		return nil, nil, err
	}
	for i, k := range keys {
		if !k.Active || k.ExpiresS != 0 && k.ExpiresS <= s.Now().Unix() {
			continue
		}
		if k.Root == nil && p.hasInline(directory.RootPolicy) {
			unbound = append(unbound, ids[i])
			continue
		}
		predates, err := s.Directory.PredatesRootSecret(ctx, k)
		if err != nil {
			return nil, nil, err
		}
		if predates {
			earlier = append(earlier, ids[i])
		}
	}
	return earlier, unbound, nil
}

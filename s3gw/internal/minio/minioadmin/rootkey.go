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
func (s *Server) WarnOfEarlierAccounts(ctx context.Context, log *slog.Logger) {
	checked := ""
	for ashlar.Sleep(ctx, time.Second) == nil {
		secret := s.Directory.RootSecret()
		if secret == checked {
			continue
		}
		ids, err := s.earlierAccounts(ctx)
		if err != nil { // the metadata is not available yet
			continue
		}
		checked = secret
		if len(ids) > 0 {
			log.Warn("the root secret was replaced, and service accounts that were created before still work", "access_keys", strings.Join(ids, " "),
				"remedy", "remove each with `mc admin accesskey rm`, or give it a new secret with `mc admin accesskey edit`; "+
					"after a leak, also check the audit log for new users and policies")
		}
	}
}

func (s *Server) earlierAccounts(ctx context.Context) (earlier []string, err error) {
	c := &call{Server: s, Directory: s.Directory, ctx: ctx, account: s.Directory.Operator()}
	p, err := c.find(directory.User, s.Directory.RootKey())
	if err != nil || p.row == nil {
		return nil, err
	}
	ids, keys, err := s.Directory.Keys(ctx, c.account, p.name)
	if err != nil {
		return nil, err
	}
	for i, k := range keys {
		predates, err := s.Directory.PredatesRootSecret(ctx, k)
		if err != nil {
			return nil, err
		}
		if predates && k.Active && (k.ExpiresS == 0 || k.ExpiresS > s.Now().Unix()) {
			earlier = append(earlier, ids[i])
		}
	}
	return earlier, nil
}

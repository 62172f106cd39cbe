package identity

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"ashlar/s3gw/policy"
)

// permissions are the policies of a user and of its groups.
type permissions []namedPolicy

type namedPolicy struct{ name, document string }

// granted returns the bucket for which CreateBucketKey of any version wrote the policy, or "".
func (p namedPolicy) granted() string {
	if bucket, ok := strings.CutPrefix(p.name, grantPrefix); ok && strings.Contains(p.document, `"`+s3ARN+bucket+`"`) {
		return bucket
	}
	return ""
}

// grantBesides returns another bucket that the user was granted, or "".
func (held permissions) grantBesides(bucket string) string {
	for _, p := range held {
		if other := p.granted(); other != "" && other != bucket {
			return other
		}
	}
	return ""
}

func (c *Client) permissionsOf(ctx context.Context, user string) (permissions, error) {
	all, err := c.policiesOf(ctx, "User", user)
	if err != nil {
		return nil, err
	}
	var member struct {
		Groups []string `xml:"ListGroupsForUserResult>Groups>member>GroupName"`
	}
	if err := c.call(ctx, "ListGroupsForUser", params{"UserName", user, "MaxItems", "1000"}, &member); err != nil {
		return nil, err
	}
	for _, group := range member.Groups {
		more, err := c.policiesOf(ctx, "Group", group)
		if err != nil {
			return nil, err
		}
		for _, p := range more {
			all = append(all, namedPolicy{p.name + " of the group " + group, p.document})
		}
	}
	return all, nil
}

// policiesOf returns the inline and attached policies of a User or Group.
func (c *Client) policiesOf(ctx context.Context, sort, name string) (all permissions, err error) {
	var has struct {
		Inline   []string `xml:"PolicyNames>member"`
		Attached []string `xml:"AttachedPolicies>member>PolicyArn"`
	}
	for _, list := range []string{"List" + sort + "Policies", "ListAttached" + sort + "Policies"} {
		if err := c.call(ctx, list, params{sort + "Name", name, "MaxItems", "1000"}, resultInto(&has)); err != nil {
			return nil, err
		}
	}
	for _, inline := range has.Inline {
		var found struct{ PolicyDocument string }
		if err := c.call(ctx, "Get"+sort+"Policy", params{sort + "Name", name, "PolicyName", inline}, resultInto(&found)); err != nil {
			return nil, err
		}
		document, err := url.PathUnescape(found.PolicyDocument)
		if err != nil {
			return nil, err
		}
		all = append(all, namedPolicy{inline, document})
	}
	for _, arn := range has.Attached {
		p, err := c.ShowPolicy(ctx, arn)
		if err != nil {
			return nil, err
		}
		all = append(all, namedPolicy{p.Name, p.Document})
	}
	return all, nil
}

// resultInto decodes the result element of any action.
func resultInto[T any](result *T) any {
	return &struct {
		Result *T `xml:",any"`
	}{result}
}

// lacking returns the actions of the access that no policy allows for the whole bucket.
func (held permissions) lacking(access BucketAccess) []string {
	actions := BucketActions(access.ReadOnly)
	for _, one := range held {
		p, err := policy.ParseMinIO([]byte(one.document), policy.Identity, "")
		if err != nil {
			continue // it is not known to allow anything
		}
		actions = slices.DeleteFunc(actions, func(action string) bool {
			r := policy.Request{Action: action, Resource: s3ARN + access.Bucket}
			if !strings.Contains(action, "Bucket") {
				r.Resource, r.Below = r.Resource+"/", true
			}
			return p.Evaluate(&r) == policy.Allow
		})
	}
	return actions
}

// limitedKey is an access key with its own policy, which is empty if it has none.
type limitedKey struct {
	Key
	policy string
}

func (c *Client) limitsOf(ctx context.Context, user string) (keys []limitedKey, err error) {
	list, err := c.ListKeys(ctx, user)
	if err != nil {
		return nil, err
	}
	for _, k := range list.Keys {
		var found struct{ PolicyDocument string }
		if err := c.call(ctx, "ListAccessKeys", params{"UserName", user, "AccessKeyId", k.ID}, resultInto(&found)); err != nil {
			return nil, fmt.Errorf("the access key %s: %w", k.ID, err)
		}
		document, err := url.PathUnescape(found.PolicyDocument)
		if err != nil {
			return nil, err
		}
		keys = append(keys, limitedKey{k, document})
	}
	return keys, nil
}

// gains reports whether the key could do more once its user gets the actions on a bucket.
func (k limitedKey) gains(bucket string, actions []string) bool {
	limit, known := accessOf(k.policy)
	return slices.ContainsFunc(actions, func(action string) bool {
		return !known || limit.Bucket == bucket && slices.Contains(BucketActions(limit.ReadOnly), action)
	})
}

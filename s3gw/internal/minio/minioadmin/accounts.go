package minioadmin

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"math"
	"strconv"
	"time"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/minioapi"
	"ashlar/s3gw/s3"
)

// never is how MinIO writes that a service account does not expire.
var never = time.Unix(0, 0).UTC()

// The lengths of generated credentials.
const accessKeyLength, secretKeyLength = 20, 40

// findParent returns the user whose service accounts are meant. Without a name that is the sender.
func (c *call) findParent(name string) (*principal, error) {
	switch {
	case name != "":
	case c.Sender.Kind == iam.Root:
		name = c.AccessKey
	case c.Sender.Kind == iam.User:
		row, err := c.Directory.Get(c.ctx, c.account, directory.User, c.Sender.Name)
		if err != nil {
			return nil, err
		}
		return c.principalOf(directory.User, row)
	default:
		return nil, invalid("The session of a role has no service accounts. Name a user.")
	}
	return c.find(directory.User, name)
}

// isRootKey reports whether a name is a root key of the sender's account.
func (c *call) isRootKey(name string) bool {
	credential, err := c.Directory.Lookup(c.ctx, name, "")
	who, _ := credential.Holder.(*iam.Identity)
	return err == nil && who.Kind == iam.Root && who.Account.Canonical == c.account.Canonical
}

// scopeOf returns the stored form of a service account's policy, empty if it stands for none.
func scopeOf(doc json.RawMessage) (string, error) {
	if minioapi.Inherits(doc) {
		return "", nil
	}
	return minioapi.StoredPolicy(doc)
}

// expirationOf returns zero for a key that never expires.
func (c *call) expirationOf(t time.Time) (time.Time, error) {
	switch {
	case t.IsZero() || t.Equal(never):
		return time.Time{}, nil
	case t.Unix() <= c.Now().Unix():
		return t, invalid("The expiration %s is in the past.", t.Format(time.RFC3339))
	}
	return t.Truncate(time.Second).UTC(), nil
}

// setLifetime gives policies the condition key svc:DurationSeconds. A key that never expires
// exceeds every limit.
func (c *call) setLifetime(expires time.Time) {
	seconds := int64(math.MaxInt64)
	if !expires.IsZero() && !expires.Equal(never) {
		seconds = expires.Unix() - c.Now().Unix()
	}
	ofRequest := c.Value
	c.Value = func(key string) []string {
		if key == "svc:durationseconds" {
			return []string{strconv.FormatInt(seconds, 10)}
		}
		return ofRequest(key)
	}
}

func timeDetail(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.Format(time.RFC3339)
}

func addAccount(c *call) (any, error) {
	var body struct {
		Policy                                              json.RawMessage
		TargetUser, AccessKey, SecretKey, Name, Description string
		Comment                                             string // the description, from older clients
		Expiration                                          time.Time
	}
	if err := c.decode(&body); err != nil {
		return nil, err
	}
	key := directory.ImportedKey{ID: cmp.Or(body.AccessKey, rand.Text()[:accessKeyLength]), Secret: cmp.Or(body.SecretKey, (rand.Text() + rand.Text())[:secretKeyLength]),
		Origin: minioapi.Origin, Name: body.Name, Description: cmp.Or(body.Description, body.Comment)}
	p, err := c.findParent(body.TargetUser)
	if err != nil {
		return nil, err
	}
	c.record(p.shown, "AccessKeyId", key.ID, "Expiration", timeDetail(body.Expiration))
	c.setLifetime(body.Expiration)
	if key.Ordinary, err = c.permitNewAccount(p); err != nil {
		return nil, err
	}
	if key.Scope, err = scopeOf(body.Policy); err != nil {
		return nil, err
	}
	c.record(p.shown, "PolicyDocument", key.Scope)
	if key.Expires, err = c.expirationOf(body.Expiration); err != nil {
		return nil, err
	}
	if err := c.checkAccountKey(p, key); err != nil {
		return nil, err
	}
	if p.row == nil {
		if err := c.create(p, &directory.Document{Name: minioapi.RootPolicy, Text: canned["consoleAdmin"]}); err != nil {
			return nil, err
		}
	}
	if _, err := c.Directory.ImportKey(c.ctx, c.account, p.name, key); err != nil {
		return nil, racedIfExists(err)
	}
	return map[string]any{"credentials": map[string]any{"accessKey": key.ID, "secretKey": key.Secret, "expiration": cmp.Or(key.Expires, never)}}, nil
}

// permitNewAccount also requires that the parent is an enabled user, or the root.
func (c *call) permitNewAccount(p *principal) (ordinary bool, err error) {
	actions := []string{"ImportAccessKey", "CreateAccessKey"}
	if c.isSelfService(p, actions...) {
		return false, nil
	}
	if err := c.permitOn(p, actions...); err != nil {
		return false, err
	}
	switch root := c.isRootKey(p.shown); {
	case root && p.row == nil:
		return false, c.permitOn(p, "CreateUser", "PutUserPolicy")
	case root && !p.hasInline(minioapi.RootPolicy):
		return false, invalid("An IAM user has the name of the root key %q, so the root cannot have service accounts. Rename that user.", p.shown)
	case !p.hasKeys():
		return false, errNoSuch(directory.User, p.shown)
	}
	status, err := c.status(p)
	if err != nil {
		return false, err
	}
	if status == disabled { // if only the user's own access key is inactive, nothing would stop the new one
		return false, errDisabledParent(p.shown)
	}
	return c.lacksUserAdministration(p)
}

func (c *call) checkAccountKey(p *principal, key directory.ImportedKey) error {
	if err := checkCredentials(key); err != nil {
		return err
	}
	stored, err := c.Directory.FindKey(c.ctx, c.account, key.ID)
	if err == nil {
		_, err = c.Directory.CheckImport(c.ctx, c.account, p.name, key)
	}
	if stored != nil || key.ID == p.shown || is(err, s3.EntityAlreadyExists) {
		return coded(s3.InvalidRequest, "XMinioIAMServiceAccountNotAllowed", "The access key %q is already taken. Choose another, or edit that service account.", key.ID)
	}
	return err
}

// findAccount returns the service account of the request and its user, if permit agrees.
func (c *call) findAccount(permit func(*principal, ...string) error, actions ...string) (*principal, *directory.AccessKey, error) {
	id := c.Query.Value("accessKey")
	c.record("", "AccessKeyId", id)
	k, err := c.Directory.FindKey(c.ctx, c.account, id)
	if err != nil {
		return nil, nil, err
	}
	p, err := c.findParent(k.GetUser()) // for an unknown key, the sender stands in
	if err == nil && k != nil && p.row != nil {
		p, err = c.principalOf(directory.User, p.row)
		c.record(p.shown)
	}
	if err == nil {
		err = permit(p, actions...)
	}
	if err == nil && (k == nil || !p.hasKeys() || id == p.shown) {
		err = errNoAccount(id)
	}
	return p, k, err
}

func updateAccount(c *call) (any, error) {
	var body struct {
		NewPolicy                                                    json.RawMessage
		NewSecretKey, NewStatus, NewName, NewDescription, NewComment string
		NewExpiration                                                *time.Time
	}
	if err := c.decode(&body); err != nil {
		return nil, err
	}
	if body.NewExpiration != nil {
		c.setLifetime(*body.NewExpiration)
	}
	p, _, err := c.findAccount(c.permitOn, "UpdateAccessKey")
	if err != nil {
		return nil, err
	}
	if string(body.NewPolicy) == "null" {
		body.NewPolicy = nil
	}
	active, known := map[string]bool{"on": true, enabled: true, "off": false, disabled: false}[body.NewStatus]
	if !known && body.NewStatus != "" {
		return nil, invalid("The status must be on or off.")
	}
	scope, err := scopeOf(body.NewPolicy)
	if err != nil {
		return nil, err
	}
	var expires time.Time
	if body.NewExpiration != nil {
		if expires, err = c.expirationOf(*body.NewExpiration); err != nil {
			return nil, err
		}
		c.record(p.shown, "Expiration", cmp.Or(timeDetail(expires), "never"))
	}
	if body.NewPolicy != nil {
		c.record(p.shown, "PolicyDocument", cmp.Or(scope, "none"))
	}
	if body.NewSecretKey != "" {
		c.record(p.shown, "Rotated", "true")
	}
	c.record(p.shown, "Status", body.NewStatus)
	ordinary := false
	if body.NewSecretKey != "" || body.NewPolicy != nil || body.NewExpiration != nil {
		if err := c.permitOn(p, "ImportAccessKey", "CreateAccessKey", "DeleteAccessKey"); err != nil {
			return nil, err
		}
		if ordinary, err = c.lacksUserAdministration(p); err != nil {
			return nil, err
		}
	} else if known && !active {
		c.revoking()
	}
	return nil, c.Directory.EditKey(c.ctx, c.account, p.name, c.Query.Value("accessKey"), func(k *directory.ImportedKey) {
		k.Secret, k.Ordinary = cmp.Or(body.NewSecretKey, k.Secret), ordinary && body.NewSecretKey != ""
		k.Name, k.Description = cmp.Or(body.NewName, k.Name), cmp.Or(body.NewDescription, body.NewComment, k.Description)
		if known {
			k.Inactive = !active
		}
		if body.NewPolicy != nil { // MinIO drops the policy otherwise, which widens the key unasked
			k.Scope = scope
		}
		if body.NewExpiration != nil {
			k.Expires = expires
		}
	})
}

func deleteAccount(c *call) (any, error) {
	p, _, err := c.findAccount(c.permitOrSelf, "DeleteAccessKey")
	if err != nil {
		return nil, c.confirmGone(err)
	}
	return nil, c.Directory.DeleteKey(c.ctx, c.account, p.name, c.Query.Value("accessKey"))
}

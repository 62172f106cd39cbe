package api

import (
	"time"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/s3"
)

// selfName is the user that a request is about where it names none: the sender.
func (q *query) selfName() string {
	if q.Sender.Kind == iam.User {
		return q.or("UserName", q.Sender.Name)
	}
	return q.get("UserName")
}

// forUser serves an action that needs a user, which is selfName.
func forUser(serve func(*query, *s3.Writer, string) error) func(*query, *s3.Writer) error {
	return func(q *query, w *s3.Writer) error {
		if name := q.selfName(); name != "" {
			return serve(q, w, name)
		}
		return s3.E(s3.ValidationError, "Must specify userName: the keys of an account's root are in gateway.toml, and a session has none.")
	}
}

func createAccessKey(q *query, w *s3.Writer, name string) error {
	id, secret, k, err := q.directory.CreateKey(q.ctx, q.account, name)
	if err != nil {
		return err
	}
	w.Open("AccessKey")
	writeKey(w, name, id, k)
	w.Raw("SecretAccessKey", secret)
	w.Close("AccessKey")
	return nil
}

// importAccessKey is Ashlar's own action: AWS never accepts a secret from a client.
func importAccessKey(q *query, w *s3.Writer, name string) error {
	given, err := q.importedKey()
	if err != nil {
		return err
	}
	store := q.directory.ImportKey
	if q.get("Restore") == "true" {
		store = q.directory.RestoreKey
	}
	k, err := store(q.ctx, q.account, name, given)
	if err != nil {
		return err
	}
	w.Open("AccessKey")
	writeKey(w, name, given.ID, k)
	w.Close("AccessKey")
	return nil
}

// importedKey reads the parameters of ImportAccessKey, and checks the permissions that they need.
func (q *query) importedKey() (given directory.ImportedKey, err error) {
	on, err := onSelf(q)
	if err == nil {
		err = q.demandOn("iam:CreateAccessKey", on)
	}
	if err != nil {
		return given, err
	}
	status := q.or("Status", "Active")
	if status != "Active" && status != "Inactive" {
		return given, s3.E(s3.ValidationError, "Status must be Active or Inactive.")
	}
	given = directory.ImportedKey{ID: q.get("AccessKeyId"), Secret: q.get("SecretAccessKey"), Inactive: status == "Inactive",
		Scope: q.get("PolicyDocument"), Origin: q.get("Origin"), From: q.get("From")}
	// A wildcard that lets users manage their keys matches this action too, and must not lift AWS's limits.
	given.Ordinary = q.demandOn("iam:CreateUser", on) != nil
	if given.Expires, err = q.futureTime("Expiration"); err != nil {
		return given, err
	}
	if given.KeepUntil, err = q.futureTime("KeepUntil"); err != nil {
		return given, err
	}
	if restore := q.or("Restore", "false"); restore != "true" && restore != "false" {
		return given, s3.E(s3.ValidationError, "Restore must be true or false.")
	}
	switch q.or("Replace", "false") {
	case "false":
		if given.From != "" || !given.KeepUntil.IsZero() || q.get("Restore") == "true" {
			return given, s3.E(s3.ValidationError, "From, KeepUntil and Restore need Replace=true.")
		}
		return given, nil
	case "true":
		given.Replace = true
	default:
		return given, s3.E(s3.ValidationError, "Replace must be true or false.")
	}
	if given.From != "" {
		holder, err := q.principalSubject(directory.User, given.From)
		if err == nil {
			err = q.demandOn("iam:DeleteAccessKey", holder)
		}
		if err != nil {
			return given, err
		}
	}
	return given, q.demandOn("iam:DeleteAccessKey", on)
}

// futureTime returns zero for a parameter that is absent.
func (q *query) futureTime(name string) (time.Time, error) {
	text, ok := q.values[name]
	if !ok {
		return time.Time{}, nil
	}
	t, err := time.Parse(time.RFC3339, text)
	if err != nil || !t.After(q.now()) {
		return t, s3.E(s3.ValidationError, name+" must be a future time such as 2035-01-31T12:00:00Z.")
	}
	return t, nil
}

func listAccessKeys(q *query, w *s3.Writer, name string) error {
	if q.get("AccessKeyId") != "" || q.get("SecretAccessKey") != "" {
		return describeAccessKey(q, w, name)
	}
	ids, keys, err := q.directory.Keys(q.ctx, q.account, name)
	if err != nil {
		return err
	}
	user, err := q.directory.Get(q.ctx, q.account, directory.User, name)
	if err != nil {
		return err
	}
	w.Text("UserName", name)
	if user.External != nil { // an active key works only while the provider confirms its user
		q.writeSignOn(w, user.External)
	}
	w.Open("AccessKeyMetadata")
	for i, id := range ids {
		w.Open("member")
		writeKey(w, name, id, keys[i])
		w.Close("member")
	}
	w.Close("AccessKeyMetadata")
	truncated(w, "") // a user has few
	return nil
}

// describeAccessKey is Ashlar's own form of ListAccessKeys. Only a caller who could create
// a key for the user may compare a secret.
func describeAccessKey(q *query, w *s3.Writer, name string) error {
	id, secret := q.get("AccessKeyId"), q.get("SecretAccessKey")
	on, err := onSelf(q)
	if err == nil && secret != "" {
		err = q.demandOn("iam:CreateAccessKey", on)
	}
	if err != nil {
		return err
	}
	k, matches, err := q.directory.CompareKey(q.ctx, q.account, name, id, secret)
	if err != nil {
		return err
	}
	w.Open("AccessKey")
	writeKey(w, name, id, k)
	w.Close("AccessKey")
	w.Optional("PolicyDocument", escapedDocument(k.Scope))
	w.Bool("SecretMatches", matches)
	return nil
}

func updateAccessKey(q *query, _ *s3.Writer, name string) error {
	status := q.get("Status")
	if status != "Active" && status != "Inactive" {
		return s3.E(s3.ValidationError, "Status must be Active or Inactive.")
	}
	on, err := onSelf(q)
	if err == nil {
		err = q.demandForMark("iam:CreateAccessKey", on)
	}
	if err != nil {
		return err
	}
	return q.directory.SetKeyWithOrigin(q.ctx, q.account, name, q.get("AccessKeyId"), status == "Active", q.get("Origin"))
}

func deleteAccessKey(q *query, _ *s3.Writer, name string) error {
	switch q.or("Moves", "false") {
	case "false":
		return q.directory.DeleteKey(q.ctx, q.account, name, q.get("AccessKeyId"))
	case "true":
		return q.directory.DeleteKeyToMove(q.ctx, q.account, name, q.get("AccessKeyId"))
	}
	return s3.E(s3.ValidationError, "Moves must be true or false.")
}

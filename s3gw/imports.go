package s3gw

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"

	"ashlar"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/internal/minio/mcwatch"
	"ashlar/s3gw/replication/replicator"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store"
)

// settingImport is the record of what imports did to a bucket. Only `ashlar import` reads it.
const settingImport = "import"

func getImportTarget(c *call) error {
	t := replicator.ImportTarget{UserID: c.who.ID, MinIO: c.s.minio, Encrypts: store.Seals(c.s.keys, store.SSES3)}
	if name, asked := c.query.Get(replicator.ParameterKMSKey); asked && c.s.keys != nil && c.checkKeyRegion(name) == nil {
		_, _, err := c.s.keys.Seal(c.ctx, store.SSEKMS, store.KeyName(name), sse.NewKey(), nil)
		t.HasKMSKey = err == nil
	}
	if c.s.capacity != nil {
		if used, total, err := c.capacityOf(c.who.Account.Canonical); err == nil {
			t.FreeBytes = new(total - min(used, total))
		}
	}
	doc, err := json.Marshal(t)
	if err == nil {
		c.nameCluster()
		c.sendDocument(http.StatusOK, "application/json", doc)
	}
	return err
}

// nameCluster adds the cluster's id to a response to GetImportTarget. A denial has it too, unless the
// sender is anonymous: a gateway recognizes its own cluster by it, and may have a key for one bucket.
func (c *call) nameCluster() {
	if c.route != nil && c.route.op == "GetImportTarget" && c.who.Kind != iam.Anonymous {
		c.set(replicator.ClusterHeader, c.s.clusterID())
	}
}

func (s *Server) clusterID() string {
	var id ashlar.ClusterID
	if s.maps != nil {
		if m := s.maps(); m != nil {
			id = m.Cluster
		}
	}
	return id.String()
}

func getImportRecord(c *call) error {
	doc, err := c.setting(settingImport, s3.NoSuchConfiguration)
	if err != nil {
		return err
	}
	a, err := c.s.backend.Access(c.ctx, string(c.bucket)) // reading the setting has refreshed it
	if err != nil {
		return withBucket(err, c.bucket)
	}
	if names := c.configuredByOthers(&a); len(names) > 0 {
		c.set(replicator.ConfiguredHeader, strings.Join(names, ", "))
	}
	c.set(replicator.RevisionHeader, importRevision(doc))
	c.sendDocument(http.StatusOK, "application/json", doc)
	return nil
}

// configuredByOthers names the settings that neither an import nor the creation of a bucket gives it.
func (c *call) configuredByOthers(a *store.Access) (names []string) {
	for _, name := range a.SettingNames() {
		switch value := a.Setting(name); {
		case name == settingImport, name == settingTags, name == settingCORS, name == settingWebsite, name == settingPolicy:
		case name == mcwatch.Reader.Name: // it expires by itself
		case name == settingPublicBlock && c.s.blocksNewBuckets() && bytes.Equal(value, s3.BlockAllPublicAccess()):
		case name == settingOwnership && (string(value) == c.s.ownership || string(value) == noOwnership):
		default:
			names = append(names, name)
		}
	}
	if a.Quota != (store.Quota{}) {
		names = append(names, "quota")
	}
	return names
}

func importRevision(record []byte) string {
	if record == nil {
		return replicator.NoRevision
	}
	return fmt.Sprintf("%.16x", sha256.Sum256(record))
}

// isImporter needs the permission by name, because the record decides what the next import removes.
func (c *call) isImporter(bucket s3.Bucket) (bool, error) {
	return c.judge(&right{action: "s3:ReplicateObject", bucket: bucket, prefix: true, named: true})
}

func (c *call) demandImporter() error {
	ok, err := c.isImporter(c.bucket)
	if err == nil && !ok {
		err = s3.E(s3.AccessDenied, "An import needs a policy that allows s3:ReplicateObject by name, on all objects of the bucket.")
	}
	return err
}

func putImportRecord(c *call) error {
	if err := c.demandImporter(); err != nil {
		return err
	}
	doc, err := c.document()
	if err != nil {
		return err
	}
	if !json.Valid(doc) {
		return s3.E(s3.InvalidRequest, "The record of an import must be JSON.")
	}
	expected := c.header(replicator.RevisionHeader)
	err = c.changeSetting(settingImport, func(a *access) ([]byte, error) {
		if expected != "" && expected != importRevision(a.Setting(settingImport)) {
			return nil, s3.E(s3.PreconditionFailed, "Another import has changed the record.")
		}
		return doc, nil
	})
	if err != nil {
		return err
	}
	c.set(replicator.RevisionHeader, importRevision(doc))
	return c.empty(http.StatusOK)
}

func isUndoBucket(name string) bool { return strings.HasPrefix(name, replicator.UndoPrefix) }

// addImportSettings adds what a bucket of an import must have from its first moment: the record
// that says who made it, and the policy of an undo bucket.
func (c *call) addImportSettings(settings map[string][]byte) error {
	record, undo := c.header(replicator.RecordHeader), isUndoBucket(string(c.bucket))
	if record == "" && !undo {
		return nil
	}
	if err := c.demandImporter(); err != nil {
		return err
	}
	if record != "" {
		doc, err := base64.StdEncoding.DecodeString(record)
		if err != nil || !json.Valid(doc) {
			return s3.E(s3.InvalidRequest, "The record of an import must be JSON in base64.")
		}
		settings[settingImport] = doc
	}
	if undo {
		settings[settingPolicy] = undoPolicy(string(c.bucket), c.who)
	}
	return nil
}

// undoPolicy denies everything to all but the root key and the creator, who has read what the bucket
// keeps. Their sessions may have fewer permissions, so those are denied too. It is a policy so that
// the gateways of every release enforce it. Only the root key can change it, so it proves who the creator is.
func undoPolicy(bucket string, creator *iam.Identity) []byte {
	type object = map[string]any
	deny := func(condition object) object {
		return object{"Effect": "Deny", "Principal": "*", "Action": "*", "Resource": []string{s3ARN + bucket, s3ARN + bucket + "/*"}, "Condition": condition}
	}
	statements := []object{deny(object{"StringNotEquals": object{"aws:userid": []string{creator.ID, creator.Account.ID}}})}
	fixed := deny(object{"StringNotEquals": object{"aws:userid": []string{creator.Account.ID}}})
	fixed["Action"], fixed["Resource"] = []string{"s3:PutBucketPolicy", "s3:DeleteBucketPolicy"}, s3ARN+bucket
	statements = append(statements, fixed)
	if creator.Issued.IsZero() {
		statements = append(statements, deny(object{"Null": object{"aws:TokenIssueTime": "false"}}))
	}
	doc, _ := json.Marshal(object{"Version": "2012-10-17", "Statement": statements}) // it has only strings
	return doc
}

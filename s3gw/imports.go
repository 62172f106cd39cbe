package s3gw

import (
	"encoding/json"
	"net/http"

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
		c.sendDocument(http.StatusOK, "application/json", doc)
	}
	return err
}

func getImportRecord(c *call) error {
	doc, err := c.setting(settingImport, s3.NoSuchConfiguration)
	if err == nil {
		c.sendDocument(http.StatusOK, "application/json", doc)
	}
	return err
}

// putImportRecord needs the permission by name, because the record decides what the next import removes.
func putImportRecord(c *call) error {
	if ok, err := c.judge(&right{action: "s3:ReplicateObject", bucket: c.bucket, prefix: true, named: true}); err != nil {
		return err
	} else if !ok {
		return s3.E(s3.AccessDenied, "An import needs a policy that allows s3:ReplicateObject by name, on all objects of the bucket.")
	}
	return putSetting(settingImport, func(doc []byte) ([]byte, error) {
		if !json.Valid(doc) {
			return nil, s3.E(s3.InvalidRequest, "The record of an import must be JSON.")
		}
		return doc, nil
	})(c)
}

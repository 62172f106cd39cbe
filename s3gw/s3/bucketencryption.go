package s3

import (
	"ashlar/s3gw/store"
)

// blockNothing is the type of encryption that stands for none in a list of blocked ones.
const blockNothing = "NONE"

// ParseEncryption reads a ServerSideEncryptionConfiguration: the default encryption of a bucket, and the
// kinds that are blocked for new objects. The algorithm is optional.
func ParseEncryption(doc []byte) (*store.Encryption, error) {
	root, err := parseXML(doc)
	if err != nil {
		return nil, err
	}
	if root.name != "ServerSideEncryptionConfiguration" || len(root.children) != 1 || root.children[0].name != "Rule" {
		return nil, malformed("want ServerSideEncryptionConfiguration with one Rule")
	}
	parts, err := root.children[0].fields("ApplyServerSideEncryptionByDefault", "BucketKeyEnabled", "BlockedEncryptionTypes")
	if err != nil {
		return nil, err
	}
	if len(parts) == 0 {
		return nil, malformed("an empty Rule")
	}
	e := &store.Encryption{BucketKey: new(bool)}
	if n := parts["ApplyServerSideEncryptionByDefault"]; n != nil {
		if err := parseDefaultEncryption(e, n); err != nil {
			return nil, err
		}
	}
	if n := parts["BucketKeyEnabled"]; n != nil {
		v, err := n.value()
		if err != nil || v != "true" && v != "false" {
			return nil, malformed("BucketKeyEnabled")
		}
		*e.BucketKey = v == "true"
	}
	if n := parts["BlockedEncryptionTypes"]; n != nil {
		e.Blocked, err = parseBlocked(n)
	}
	return e, err
}

func parseDefaultEncryption(e *store.Encryption, n *node) error {
	v, err := n.values("SSEAlgorithm", "KMSMasterKeyID")
	if err != nil {
		return err
	}
	e.Mode, e.KeyID = store.EncryptionMode(v["SSEAlgorithm"]), v["KMSMasterKeyID"]
	switch {
	case e.Mode == dualLayer:
		return errDualLayer()
	case e.Mode != store.SSES3 && e.Mode != store.SSEKMS:
		return malformed("encryption algorithm")
	case e.Mode == store.SSES3 && e.KeyID != "":
		return E(InvalidArgument, "a KMSMasterKeyID is not applicable if the default sse algorithm is not aws:kms or aws:kms:dsse").
			With("ArgumentName", "ApplyServerSideEncryptionByDefault")
	}
	return nil
}

func parseBlocked(n *node) (blocked []string, err error) {
	for _, c := range n.children {
		v, err := c.value()
		if err != nil || c.name != "EncryptionType" || v != string(store.SSEC) && v != blockNothing {
			return nil, malformed("a blocked type of encryption")
		}
		blocked = append(blocked, v)
	}
	return blocked, nil
}

// Encryption writes a ServerSideEncryptionConfiguration.
func (w *Writer) Encryption(e *store.Encryption) {
	w.Begin("ServerSideEncryptionConfiguration")
	w.Open("Rule")
	if e.Mode != "" {
		w.Open("ApplyServerSideEncryptionByDefault")
		w.Raw("SSEAlgorithm", string(e.Mode))
		w.Optional("KMSMasterKeyID", e.KeyID)
		w.Close("ApplyServerSideEncryptionByDefault")
	}
	w.Bool("BucketKeyEnabled", e.BucketKey != nil && *e.BucketKey)
	if len(e.Blocked) > 0 {
		w.Open("BlockedEncryptionTypes")
		for _, mode := range e.Blocked {
			w.Raw("EncryptionType", mode)
		}
		w.Close("BlockedEncryptionTypes")
	}
	w.Close("Rule")
	w.Close("ServerSideEncryptionConfiguration")
}

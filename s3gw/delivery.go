package s3gw

import (
	"bytes"
	"context"
	"maps"

	"ashlar/s3gw/policy"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

// deliveryRequest is what the policy of target is asked when a service of S3 writes there on
// behalf of source. more are further condition keys, in lower case.
func (s *Server) deliveryRequest(service string, source *store.Bucket, target *access, key string, more map[string]string) *policy.Request {
	values := map[string]string{
		"aws:sourcearn": s3ARN + source.Name, "aws:sourceaccount": s.accountID(source.Owner), "aws:principalisawsservice": "true",
		"aws:principalservicename": service, "aws:principalservicenameslist": service, "aws:securetransport": "true", "aws:requestedregion": s.region,
	}
	maps.Copy(values, more)
	return &policy.Request{
		Principal: policy.Principal{ARNs: []string{service}}, Action: "s3:PutObject", Resource: s3ARN + target.Name + "/" + key,
		Values: func(name string) []string { return only(values[name]) },
	}
}

// putDelivered stores what such a service has made.
func (s *Server) putDelivered(ctx context.Context, req *store.PutRequest, content []byte) error {
	_, err := s.backend.PutObject(ctx, req, deliveredBody(content))
	return err
}

func deliveredBody(content []byte) store.Body {
	return newCopyBody(bytes.NewReader(content), uint64(len(content)), s3.AlgorithmOf(store.CRC64NVME))
}

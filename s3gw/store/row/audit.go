package row

// KindAudit is the first byte of the rows of the audit log, which s3gw/internal/audit/auditlog describes.
const KindAudit = 'A'

// AuditPending is the second byte of a record that is committed and not chained yet.
const AuditPending = 'i'

// AuditKey returns the key of a row of the audit log.
func AuditKey(sort byte, id []byte) []byte { return append([]byte{KindAudit, sort}, id...) }

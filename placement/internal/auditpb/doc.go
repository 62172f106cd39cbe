// Package auditpb is the call by which gateways collect the records of operator commands.
//
// A placement member commits each record with its change, and keeps it until a gateway has
// chained it into the audit log. The call is a service of its own, because the interfaces in
// package wire are released and cannot grow.
package auditpb

//go:generate sh -c "cd ../../.. && protoc --plugin=protoc-gen-go=$(go tool -n protoc-gen-go) --plugin=protoc-gen-go-grpc=$(go tool -n protoc-gen-go-grpc) --go_out=. --go_opt=paths=source_relative --go-grpc_out=. --go-grpc_opt=paths=source_relative placement/internal/auditpb/audit.proto"

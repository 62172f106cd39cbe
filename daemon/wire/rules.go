package wire

import secure "ashlar/placement/wire"

// A gateway reaches bodies and rows, reads the pieces of a body that it names, and creates those
// of a new one (Grant). Otherwise pieces and the replicas of shards are the hosts' own; operators
// may look at them.
var (
	hosts   = []secure.Role{secure.RoleStorage}
	looking = []secure.Role{secure.RoleStorage, secure.RoleOperator}
	serving = []secure.Role{secure.RoleStorage, secure.RoleOperator, secure.RoleGateway}
)

// bytesRules say which roles may make which call over HTTP.
var bytesRules = secure.Rules{
	callPut: hosts, callDelete: hosts, callPurge: hosts, callCheck: hosts,
	callGet: looking, callTell: looking, callHas: looking, callList: looking, callCount: looking,
	callWrite: serving, callRead: serving, callDrop: serving, callDirect: serving,
	callCreate: serving, callReport: serving,
	callPipe: serving, // and each call in it has its own rule
}

// ShardsRules say which roles may make which call of the Shards service.
var ShardsRules = secure.Rules{
	"Deliver": hosts, "InstallSnapshot": hosts,
	"Backup": {secure.RoleOperator},
	"Get":    serving, "Scan": serving, "Commit": serving,
}

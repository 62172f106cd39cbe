"""Runs the installed aws-cli without the second that each start spends on imports.

aws_forks.py serve SOCKET           imports aws-cli, and forks for each call until its input ends
aws_forks.py call SOCKET ARG...     behaves like `aws ARG...`
"""

import json
import os
import select
import signal
import socket
import sys


def serve(path: str) -> None:
    import functools
    import gc

    import awscli.clidriver

    session = awscli.clidriver.create_clidriver().session  # imports the commands
    loader = session.get_component("data_loader")
    files = type(loader.file_loader)
    files.load_file = staticmethod(functools.cache(files().load_file))  # each fork has its own copy
    services = functools.cache(loader.list_available_services)  # it searches hundreds of directories
    type(loader).list_available_services = staticmethod(lambda type_name: services(type_name))
    loader.load_data("endpoints")
    for kind in ("service-2", "paginators-1", "waiters-2", "endpoint-rule-set-1"):
        if "s3" in services(kind):  # older versions lack the last
            loader.load_service_model("s3", kind)
    gc.freeze()
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as listener:
        listener.bind(path)
        listener.listen()
        print(sys.executable, flush=True)
        while sys.stdin not in select.select([sys.stdin, listener], [], [])[0]:
            with listener.accept()[0] as caller:
                if os.fork() == 0:
                    become(caller)
                    try:
                        status = awscli.clidriver.main()
                    except SystemExit as e:
                        status = e.code
                    sys.stdout.flush()
                    sys.stderr.flush()
                    caller.send(json.dumps(status).encode())
                    os._exit(0)


def become(caller: socket.socket) -> None:
    """Takes over the caller's arguments, environment, directory and standard files."""
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    request, files, _, _ = socket.recv_fds(caller, 1 << 16, 3)
    for standard, file in enumerate(files):
        os.dup2(file, standard)
    arguments, environment, directory = json.loads(request)
    sys.argv = ["aws", *arguments]
    os.environ.update(environment)  # aws-cli has added AWS_DATA_PATH at its import
    os.chdir(directory)


def call(path: str, arguments: list[str]) -> None:
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as server:
        server.connect(path)
        socket.send_fds(server, [json.dumps([arguments, dict(os.environ), os.getcwd()]).encode()], [0, 1, 2])
        sys.exit(json.loads(server.recv(1 << 16) or '"aws-cli ended without an exit status"'))


if sys.argv[1] == "serve":
    serve(sys.argv[2])
else:
    call(sys.argv[2], sys.argv[3:])

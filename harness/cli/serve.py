"""The command `serve`: the store in a browser."""

import socket
from pathlib import Path

import click

from splitbrain.cli.examples import examples
from splitbrain.cli.options import STORE
from splitbrain.cluster.embedded.network_namespace import leave_program_network
from splitbrain.core.errors import UsageError
from splitbrain.core.exit_code import VALID


@click.command(epilog=examples("serve --port 8400"))
@STORE
@click.option(
    "--port",
    type=click.IntRange(0, 65535),
    default=8400,
    show_default=True,
    help="Port on 127.0.0.1; 0 chooses a free one.",
)
@click.option("--all-users", is_flag=True, help="Let every user of this machine read the store.")
def serve(store: Path, port: int, all_users: bool) -> int:
    """Serve the store as web pages: all runs, active runs live, and two runs compared.

    Only this machine can connect, and on Linux only your user. Ctrl-C stops the server.
    """
    leave_program_network()
    try:
        import uvicorn  # noqa: PLC0415

        from splitbrain.cli.web.server import HOST, StoreServer, restrict_to_own_user  # noqa: PLC0415
    except ModuleNotFoundError as error:
        raise UsageError(f"serve needs {error.name}: pip install 'splitbrain[web]'") from error
    with socket.socket() as listener:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            listener.bind((HOST, port))
            listener.listen()
        except OSError as error:
            raise UsageError(f"port {port} is taken: choose another one with --port") from error
        address = f"http://{HOST}:{listener.getsockname()[1]}/"
        click.echo(f"{store} is at {address}  (Ctrl-C ends it)")
        server = StoreServer(store)
        application = server.application()
        config = uvicorn.Config(
            application if all_users else restrict_to_own_user(application),
            log_level="warning",
            lifespan="off",
            proxy_headers=False,  # with them, a request could claim another user's connection
        )
        try:
            uvicorn.Server(config).run(sockets=[listener])
        except KeyboardInterrupt:
            pass  # the usual end
        finally:
            server.close()
    return VALID

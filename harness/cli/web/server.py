"""Serves the store to browsers on this machine only.

It binds only the loopback address, accepts only requests with a local host name (which prevents DNS
rebinding by other sites), and returns only the runs and summaries that `Listing` finds. Every user
of the machine can connect to loopback, so `restrict_to_own_user` asks the kernel who has.

In URLs, a family is a folder of the store, and a campaign is the summary of many runs.
"""

import asyncio
import hashlib
import multiprocessing
import os
import tempfile
from collections.abc import Callable, Mapping
from concurrent.futures import ProcessPoolExecutor
from concurrent.futures.process import BrokenProcessPool
from pathlib import Path

import msgspec
from starlette.applications import Starlette
from starlette.background import BackgroundTask
from starlette.exceptions import HTTPException
from starlette.middleware import Middleware
from starlette.middleware.trustedhost import TrustedHostMiddleware
from starlette.requests import Request
from starlette.responses import FileResponse, HTMLResponse, Response
from starlette.routing import Route
from starlette.types import ASGIApp, Receive, Scope, Send

from splitbrain.cli.web.listing import Listing, named
from splitbrain.cli.web.pages import comparison_page, run_page, store_page
from splitbrain.cli.web.summary_page import campaign_page
from splitbrain.core.errors import HarnessError
from splitbrain.engine.store.run_archive import pack_run
from splitbrain.engine.store.run_directory import is_under_way
from splitbrain.util.linux import IS_LINUX, find_uid_at
from splitbrain.util.process_tuning import hiding_working_directory
from splitbrain.util.signals import end_with_parent, interrupts_blocked

HOST = "127.0.0.1"
NAMES = ["127.0.0.1", "localhost"]
HEADERS: Mapping[str, str] = {
    "Cache-Control": "no-cache",
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Referrer-Policy": "no-referrer",
    "X-Content-Type-Options": "nosniff",
    "X-Frame-Options": "SAMEORIGIN",
}


class StoreServer:
    """Serves one store; separate processes render the pages, so that it always responds."""

    def __init__(self, store: Path) -> None:
        self._listing = Listing(store)
        self._renderers = self._new_renderers()

    def application(self) -> Starlette:
        return Starlette(
            routes=[
                Route("/", self.store),
                Route("/runs.json", self.runs),
                Route("/runs/{family}/{name}.zip", self.archive),
                Route("/runs/{family}/{name}", self.run),
                Route("/campaigns/{family}/{name}", self.campaign),
                Route("/compare", self.compare),
            ],
            middleware=[Middleware(TrustedHostMiddleware, allowed_hosts=NAMES)],
            exception_handlers={HTTPException: _error_response},
        )

    async def store(self, _request: Request) -> Response:
        return HTMLResponse(store_page(), headers=HEADERS)

    async def runs(self, request: Request) -> Response:
        """Return the rows that match a search; status 304 if the browser has them already."""
        search = request.query_params.get("search", "")
        rows = await asyncio.to_thread(self._listing.rows, search)
        data = msgspec.json.encode([*map(named, rows)])
        headers = {**HEADERS, "ETag": f'"{hashlib.sha256(data).hexdigest()[:32]}"'}
        if request.headers.get("If-None-Match") == headers["ETag"]:
            return Response(status_code=304, headers=headers)
        return Response(data, media_type="application/json", headers=headers)

    async def run(self, request: Request) -> Response:
        """Return the page of a run, including one in progress."""
        path = self._run(request.path_params["family"], request.path_params["name"])
        return await self._rendered(run_page, path, is_under_way(path))

    async def compare(self, request: Request) -> Response:
        names = [name.partition("/") for name in request.query_params.getlist("run")]
        if len(names) != 2:
            raise HTTPException(400, "two runs are compared: /compare?run=FAMILY/NAME&run=...")
        left, right = (self._run(family, name) for family, _, name in names)
        return await self._rendered(comparison_page, left, right)

    async def campaign(self, request: Request) -> Response:
        file = self._listing.campaign(request.path_params["family"], request.path_params["name"])
        if file is None:
            raise HTTPException(404, "there is no such campaign in the store")
        return await self._rendered(campaign_page, file)

    async def archive(self, request: Request) -> Response:
        """Return all files of a run as a ZIP file."""
        path = self._run(request.path_params["family"], request.path_params["name"])
        try:
            file = await asyncio.to_thread(_pack_run, path)
        except HarnessError as error:
            raise HTTPException(422, str(error)) from error
        name = f"{path.parent.name}-{path.name}.zip"
        return FileResponse(
            file, filename=name, headers=HEADERS, background=BackgroundTask(file.unlink)
        )

    def close(self) -> None:
        self._renderers.shutdown(cancel_futures=True)

    def _run(self, family: str, name: str) -> Path:
        path = self._listing.run(family, name)
        if path is None:
            raise HTTPException(404, "there is no such run in the store")
        return path

    async def _rendered(self, render: Callable[..., str], *arguments: object) -> Response:
        """Render a page in a separate process; errors are returned as one line."""
        loop = asyncio.get_running_loop()
        try:
            with hiding_working_directory(), interrupts_blocked():
                # This may start a process, which must not receive the Ctrl-C meant for the server.
                rendering = loop.run_in_executor(self._renderers, render, *arguments)
            text = await rendering
        except HarnessError as error:
            raise HTTPException(422, str(error)) from error
        except BrokenProcessPool as error:
            self._renderers = self._new_renderers()
            raise HTTPException(500, "the page took more memory than there is") from error
        return HTMLResponse(text, headers=HEADERS)

    @staticmethod
    def _new_renderers() -> ProcessPoolExecutor:
        context = multiprocessing.get_context("spawn")  # a fork would keep the server's sockets
        renderers = ProcessPoolExecutor(2, mp_context=context, initializer=end_with_parent)
        with hiding_working_directory(), interrupts_blocked():
            # Start a process now with a dummy job, since starting one takes longer than rendering
            # most pages.
            renderers.submit(store_page)
        return renderers


def restrict_to_own_user(application: ASGIApp) -> ASGIApp:
    """Return an application that refuses other users. Only Linux tells who has connected."""
    if not IS_LINUX:
        return application
    allowed_uids = {0, os.geteuid(), int(os.environ.get("SUDO_UID", "0"))}

    async def answer(scope: Scope, receive: Receive, send: Send) -> None:
        if find_uid_at(scope["client"], scope["server"]) in allowed_uids:
            await application(scope, receive, send)
        else:
            text = "this store is another user's; to share it: splitbrain serve --all-users\n"
            await Response(text, 403, HEADERS, "text/plain")(scope, receive, send)

    return answer


async def _error_response(_request: Request, error: Exception) -> Response:
    assert isinstance(error, HTTPException)
    return Response(f"{error.detail}\n", error.status_code, HEADERS, "text/plain")


def _pack_run(run: Path) -> Path:
    """Pack a run into a temporary ZIP file, which the caller deletes."""
    with tempfile.NamedTemporaryFile(suffix=".zip", delete=False) as file:
        try:
            pack_run(run, file)
        except BaseException:
            Path(file.name).unlink()
            raise
        return Path(file.name)

"""The types of `cluster.aio` agree with the blocking interface that it mirrors."""

import ast
import inspect
import re
import subprocess
import sys
import typing
from annotationlib import Format, get_annotations

import pytest

from splitbrain.pytest_plugin.steps import aio, aio_types
from splitbrain.pytest_plugin.steps.attempt import Attempt
from splitbrain.pytest_plugin.steps.client import BackgroundClient, LiveClient, PendingOperation
from splitbrain.pytest_plugin.steps.cluster import LiveCluster
from splitbrain.pytest_plugin.steps.cluster_calls import LogWatch, PausedLoad, RequiredObjectives
from splitbrain.pytest_plugin.steps.faults import ActiveFault, ArmedFault
from splitbrain.pytest_plugin.steps.handle import Handle
from splitbrain.pytest_plugin.steps.hosts import LiveHost, RunningCommand
from splitbrain.pytest_plugin.steps.messages import MessageFault
from splitbrain.pytest_plugin.steps.outcomes import CommandResult
from splitbrain.pytest_plugin.steps.recorded import RecordedOperation

MIRRORS = {
    ActiveFault: "AsyncFault",
    ArmedFault: "AsyncArmedFault",
    Attempt: "AsyncAttempt",
    BackgroundClient: "AsyncBackgroundClient",
    LiveClient: "AsyncClient",
    LiveCluster: "AsyncCluster",
    LiveHost: "AsyncHost",
    LogWatch: "AsyncLogWatch",
    MessageFault: "AsyncMessageFault",
    PausedLoad: "AsyncPeriod",
    PendingOperation: "AsyncPendingOperation",
    RecordedOperation: "AsyncRecordedOperation",
    RequiredObjectives: "AsyncPeriod",
    RunningCommand: "AsyncRunningCommand",
}
SET_IN_CONSTRUCTOR = {"node", "session"}
DECLARED = {
    node.name: node
    for node in ast.walk(ast.parse(inspect.getsource(aio_types)))
    if isinstance(node, ast.ClassDef)
}


def list_members(name):
    """Return the statements that declare each member of a class in `aio_types`."""
    members = {}
    for base in DECLARED[name].bases:
        members |= list_members(base.id)
    for statement in DECLARED[name].body:
        match statement:
            case (
                ast.Assign(targets=[ast.Name(member)])
                | ast.AnnAssign(target=ast.Name(member))
                | ast.FunctionDef(name=member)
                | ast.AsyncFunctionDef(name=member)
            ):
                members.setdefault(member, []).append(statement)
    return members


def list_methods(original):
    methods = inspect.getmembers(original, inspect.isfunction)
    return {name: inspect.unwrap(method) for name, method in methods if not name.startswith("_")}


def read_result(method):
    return get_annotations(method, format=Format.STRING)["return"]


def find_mirrored_result(original, method):
    """Return the class that a method returns, if that has steps of its own."""
    annotation = read_result(method)
    if annotation == "R":  # of a client
        annotation = read_result(original.call)
    result = method.__globals__.get(annotation)
    has_steps = inspect.isclass(result) and issubclass(result, Handle | LiveClient)
    return result if has_steps and result is not CommandResult else None


@pytest.mark.parametrize("original", MIRRORS)
def test_the_same_members_are_declared(original):
    declared = list_members(MIRRORS[original])
    actual = {name for name in dir(original) if not name.startswith("_")} - {"aio"}
    if original in (LiveClient, BackgroundClient):
        actual |= SET_IN_CONSTRUCTOR
    assert {name for name in declared if not name.startswith("_")} == actual
    assert ("__aenter__" in declared) == hasattr(original, "__enter__")


@pytest.mark.parametrize("original", MIRRORS)
def test_each_method_is_declared_as_it_is_mirrored(original):
    declared = list_members(MIRRORS[original])
    for name, method in list_methods(original).items():
        if typing.get_overloads(method) or name == "wait_until":
            continue
        kind = "_at_once" if name in aio._TAKE_NO_STEP else "_awaited"
        source = rf"\w+\.{name}"
        if (result := find_mirrored_result(original, method)) is None:
            expected = rf"{kind}\({source}\)"
        elif kind == "_awaited" and hasattr(result, "__enter__"):
            expected = rf"_entering\({source}, {MIRRORS[result]}\)"
        else:
            expected = rf"{kind}_as\({source}, {MIRRORS[result]}\)"
        (statement,) = declared[name]
        assert re.fullmatch(expected, ast.unparse(statement.value))


def read_parameters(function):
    return ast.unparse(ast.parse(inspect.cleandoc(f"\n{inspect.getsource(function)}")).body[0].args)


def test_repeated_parameters_are_those_of_the_original():
    declared = list_members("AsyncCluster")
    methods = list_methods(LiveCluster)
    overloaded = [name for name, method in methods.items() if typing.get_overloads(method)]
    assert "run" in overloaded
    for name in overloaded:
        expected = [*map(read_parameters, typing.get_overloads(methods[name]))]
        assert [ast.unparse(overload.args) for overload in declared[name]] == expected

    _, after_condition = read_parameters(methods["wait_until"]).split("*")
    for overload in declared["wait_until"]:
        assert ast.unparse(overload.args).endswith(f"*{after_condition}")


TYPED = """
import asyncio
from typing import assert_type

from splitbrain import AsyncCluster, LiveCluster


async def scenario(cluster: AsyncCluster) -> None:
    old = assert_type(await cluster.leader(), str)
    election = asyncio.create_task(cluster.wait_for_leader(other_than=old))
    async with cluster.partition(old) as partition, cluster.pause_load():
        assert_type(partition.nodes, tuple[str, ...])
        pending = await cluster.client(await election).background.write("k", 1)
        assert await pending.wait()
    async with cluster.record("read", "k") as operation:
        operation.result = 1
    await (await cluster.kill(old, silent=True)).heal(wait=False)
    await (await cluster.file_crash(old, wait=False)).wait()
    await (await cluster.inject("file-error", old, call="sync", wait=False)).wait()
    assert_type((await cluster.run(old, "ls")).stdout, str)
    assert_type(await cluster.host(old).get("/etc/hosts"), bytes)
    assert_type(await cluster.wait_until(cluster.leader), str)
    assert_type(await cluster.wait_until(lambda: cluster.pace), float)
    assert (await cluster.client().read("k")).result == 1
    await cluster.kil(old)  # wrong
    await cluster.kill(old, silnt=True)  # wrong
    await cluster.sleep("1")  # wrong
    await (await cluster.file_crash(old)).wait()  # wrong
    await cluster.client().wirte("k", 1)  # wrong
    await cluster.client()  # wrong
    cluster.client().write("k", 1)  # wrong
    with cluster.kill(old):  # wrong
        pass


def run(cluster: LiveCluster) -> None:
    asyncio.run(scenario(cluster.aio))
    asyncio.run(cluster.aio.kill("n1"))
    cluster.inject("file-error", "n1", wait=False).wait()
    cluster.inject("file-error", "n1").wait()  # wrong
    cluster.aio.kil("n1")  # wrong
"""


@pytest.mark.thorough
def test_mypy_sees_the_steps(repository, tmp_path):
    (file := tmp_path / "typed.py").write_text(TYPED)
    command = [sys.executable, "-m", "mypy", "--strict", str(file)]
    output = subprocess.run(command, cwd=repository, capture_output=True, text=True).stdout
    reported = {int(line) for line in re.findall(r"typed.py:(\d+): error", output)}
    wrong = {number for number, line in enumerate(TYPED.splitlines(), 1) if "# wrong" in line}
    assert reported == wrong, output

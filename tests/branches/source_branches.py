"""Finds the branches of a source file, and the places in its bytecode that stand for them.

A branch is one outcome of a decision that the source spells out: of each condition in `if`,
`while`, `and`, `or`, a conditional expression or a pattern; a loop taking an item, or running out;
an `except` clause being entered. `assert` and `if TYPE_CHECKING` do not count.

The compiler adds jumps (for `with`, annotations, and `any` or `all` of a generator), which are left
out. It also copies code, such as `finally`, and may invert a copy's jump. So a branch is named by
its position in the source and the value of its condition, and counts once. The log cannot tell
apart lambdas or generators that begin on one line; where their offsets agree, they count as one.
"""

import ast
import dis
from collections.abc import Iterator
from types import CodeType

type Span = tuple[int, int, int, int]
"""First line, its column, last line, its column."""
type Place = tuple[str, int, int, int]
"""As in the log: a function's name and first line, the offset of a jump, and its direction."""
type Branch = tuple[Span, bool]

_INVERTED = {"POP_JUMP_IF_FALSE", "POP_JUMP_IF_NOT_NONE"}
_FILLERS = {"TO_BOOL", "EXTENDED_ARG", "COPY"}


def find_branches(source: str) -> dict[Place, Branch | None]:
    """Map each direction of each jump to its branch, or to None if it does not count."""
    left_out = [_span(node) for node in _find_left_out(ast.parse(source))]
    found: dict[Place, Branch | None] = {}
    for code in _walk(compile(source, "", "exec", dont_inherit=True)):
        is_generated = code.co_name == "__annotate__" or ".format" in code.co_varnames
        for offset, jump, cause in _find_jumps(code):
            line, last_line, column, last_column = jump.positions
            span = (line or 0, column or 0, last_line or 0, last_column or 0)
            is_written = line and not is_generated and cause != "WITH_EXCEPT_START"
            is_inside = any(one[:2] <= span[:2] and span[2:] <= one[2:] for one in left_out)
            for direction in (0, 1):
                value = bool(direction) != (jump.opname in _INVERTED)
                counts = is_written and not is_inside and (value or cause != "CHECK_EXC_MATCH")
                place = (code.co_qualname, code.co_firstlineno, offset, direction)
                found.setdefault(place, (span, value) if counts else None)
    return found


def _find_jumps(code: CodeType) -> Iterator[tuple[int, dis.Instruction, str]]:
    """Yield each branching instruction, with the operation that made the value it tests."""
    offsets = {offset for offset, _left, _right in code.co_branches()}
    cause = ""
    for one in dis.get_instructions(code) if offsets else ():
        if one.offset in offsets:
            yield one.offset, one, cause
        if one.opname not in _FILLERS:
            cause = one.opname


def _walk(code: CodeType) -> Iterator[CodeType]:
    yield code
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _walk(constant)


def _find_left_out(tree: ast.AST) -> Iterator[ast.stmt | ast.expr]:
    for node in ast.walk(tree):
        match node:
            case ast.Assert():
                yield node
            case ast.If(test=ast.Name("TYPE_CHECKING") | ast.Attribute(attr="TYPE_CHECKING")):
                yield from (node.test, *node.body)
            case ast.Call(func=ast.Name("any" | "all" | "tuple"), args=[ast.GeneratorExp()]):
                yield node.func  # the position of the loop that the compiler puts in its place


def _span(node: ast.stmt | ast.expr) -> Span:
    return node.lineno, node.col_offset, node.end_lineno or 0, node.end_col_offset or 0

"""Reduces a source to a form that is the same for mutants which provably change nothing.

Each rule needs only the text: literals, built-in functions and declared types. What holds only for
the values that a function happens to get belongs in `equivalents.toml`.
"""

import ast
import operator
import warnings
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator

_MASK_TYPES = ("Booleans", "NDArray[np.bool_]")
_MASK_FUNCTIONS = ("np.isin", "np.isfinite", "np.isnan")
_CLASSES = ("bool", "bytes", "dict", "float", "int", "list", "str", "tuple")
_ORDERS = {
    ast.Eq: operator.eq,
    ast.NotEq: operator.ne,
    ast.Lt: operator.lt,
    ast.LtE: operator.le,
    ast.Gt: operator.gt,
    ast.GtE: operator.ge,
}
_SMALL = 64
"""Arithmetic with greater literals is not worked out: a power might take for ever."""

type Function = ast.FunctionDef | ast.AsyncFunctionDef


def find_mask_names(sources: Iterable[str]) -> set[str]:
    """Return the fields and functions that are arrays of booleans wherever they are declared."""
    declared = defaultdict(list)
    for source in sources:
        for node in ast.walk(ast.parse(source)):
            match node:
                case ast.FunctionDef(name=name, returns=declaration):
                    declared[name].append(_is_mask_type(declaration))
                case ast.AnnAssign(ast.Name(id=name) | ast.Attribute(attr=name), declaration):
                    declared[name].append(_is_mask_type(declaration))
                case ast.Assign(targets=[ast.Attribute(attr=name)]):
                    declared[name].append(False)
    return {name for name, are_masks in declared.items() if all(are_masks)}


def normalize(source: str, mask_names: Collection[str] = ()) -> str | None:
    """Return the normal form; None if the source does not compile."""
    try:
        with warnings.catch_warnings(action="ignore"):
            compile(source, "mutant", "exec")
    except SyntaxError:
        return None
    tree = ast.parse(source)
    nodes = list(ast.walk(tree))
    for node in nodes:
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            _Masks(node, mask_names).visit(node)
            _widen_signature(node, nodes)
    for node in nodes:
        _drop_types(node)
    return ast.dump(_Expressions().visit(tree))


def _drop_types(node: ast.AST) -> None:
    for field in {"annotation", "bound", "returns"}.intersection(node._fields):
        setattr(node, field, None)
    if isinstance(node, ast.TypeAlias):
        node.value = ast.Constant(None)


def _widen_signature(function: Function, nodes: Iterable[ast.AST]) -> None:
    """Drop the `*` or `/` of a private function if no call names a parameter before it.

    Cosmic Ray takes these marks for operators, and swaps them.
    """
    given = function.args
    if given.vararg or not (given.posonlyargs or given.kwonlyargs):
        return
    before = {it.arg for it in given.posonlyargs or given.args} - {"self", "cls"}
    if before:
        if not function.name.startswith("_") or function.name.endswith("__"):
            return
        calls = [it for it in nodes if isinstance(it, ast.Call) and _name(it.func) == function.name]
        is_passed_on = len(calls) < sum(_name(it) == function.name for it in nodes)
        named = {keyword.arg for call in calls for keyword in call.keywords}
        if is_passed_on or named & {None, *before}:
            return
    given.args = [*given.posonlyargs, *given.args, *given.kwonlyargs]
    given.defaults += filter(None, given.kw_defaults)
    given.posonlyargs, given.kwonlyargs, given.kw_defaults = [], [], []


class _Masks(ast.NodeTransformer):
    """Writes the products of masks in a function as `&`, and their sums as `|`."""

    def __init__(self, function: Function, mask_names: Collection[str]) -> None:
        self._mask_names = mask_names
        self._variables: dict[str, bool] = {}
        """Those that are bound once, to a mask; each with whether it is certainly an array."""
        nodes = list(ast.walk(function))
        bindings: dict[str, int] = defaultdict(int)
        for node in nodes:
            match node:
                case ast.Name(id=name, ctx=ast.Store()) | ast.arg(arg=name):
                    bindings[name] += 1
        for node in nodes:
            match node:
                case ast.arg(name, declaration) if bindings[name] == 1 and _is_mask_type(
                    declaration
                ):
                    self._variables[name] = True
                case ast.Assign([ast.Name(name)], value) if bindings[name] == 1:
                    if self._is_mask(value):
                        self._variables[name] = self._is_mask(value, is_array=True)

    def visit_BinOp(self, node: ast.BinOp) -> ast.expr:
        self.generic_visit(node)
        if self._is_mask(node.left) and self._is_mask(node.right):
            if isinstance(node.op, ast.Mult | ast.BitAnd):
                return _chain(node, ast.BitAnd)
            # The sum of two plain booleans may be 2.
            if isinstance(node.op, ast.Add | ast.BitOr) and self._is_mask(node, is_array=True):
                return _chain(node, ast.BitOr)
        return node

    def _is_mask(self, node: ast.expr, *, is_array: bool = False) -> bool:
        """Return whether an expression has only booleans. is_array: certainly those of numpy."""
        match node:
            case ast.Compare():
                return not is_array
            case ast.Name(id=name):
                return name in self._variables and self._variables[name] >= is_array
            case ast.UnaryOp(ast.Invert(), operand) | ast.Subscript(operand):
                return self._is_mask(operand)  # neither is allowed for a plain boolean
            case ast.BinOp(left, ast.BitAnd() | ast.BitOr() | ast.Mult() | ast.Add() as op, right):
                has_array = any(self._is_mask(it, is_array=True) for it in (left, right))
                needs_array = is_array or isinstance(op, ast.Add)
                return self._is_mask(left) and self._is_mask(right) and has_array >= needs_array
            case ast.Attribute(attr=name):
                return name in self._mask_names
            case ast.Call(func):
                return _name(func) in self._mask_names or ast.unparse(func) in _MASK_FUNCTIONS
        return False


def _chain(node: ast.BinOp, kind: type[ast.BitAnd | ast.BitOr]) -> ast.expr:
    """Return the operands joined by an operator, grouped from the left."""

    def operands(part: ast.expr) -> Iterator[ast.expr]:
        if isinstance(part, ast.BinOp) and isinstance(part.op, kind):
            yield from operands(part.left)
            yield from operands(part.right)
        else:
            yield part

    joined, *rest = (*operands(node.left), *operands(node.right))
    for operand in rest:
        joined = ast.BinOp(joined, kind(), operand)
    return joined


class _Expressions(ast.NodeTransformer):
    """Applies the rules that need nothing but the expression."""

    def visit_BinOp(self, node: ast.BinOp) -> ast.expr:
        """Work out arithmetic with literals: `2 * 2` is `2 + 2`."""
        self.generic_visit(node)
        if all(_is_integer(it) and abs(it.value) <= _SMALL for it in (node.left, node.right)):
            try:
                return ast.Constant(eval(ast.unparse(node)))
            except ArithmeticError, TypeError, ValueError:
                pass
        return node

    def visit_Call(self, node: ast.Call) -> ast.expr:
        """Drop the `slots` of a dataclass, which only save memory."""
        self.generic_visit(node)
        if _name(node.func) == "dataclass" and "weakref_slot" not in ast.unparse(node):
            node.keywords = [it for it in node.keywords if it.arg != "slots"]
        return node

    def visit_Compare(self, node: ast.Compare) -> ast.expr:
        self.generic_visit(node)
        sides = [node.left, *node.comparators]
        node.ops = [_simplest(*it) for it in zip(sides, node.ops, sides[1:], strict=False)]
        return node


def _simplest(left: ast.expr, comparison: ast.cmpop, right: ast.expr) -> ast.cmpop:
    """Return the first comparison that always gives the same answer."""
    if _is_call(left, "type") and (_is_call(right, "type") or _name(right) in _CLASSES):
        return {ast.Eq: ast.Is(), ast.NotEq: ast.IsNot()}.get(type(comparison), comparison)
    if type(comparison) not in _ORDERS:
        return comparison
    # A length is never negative.
    if _is_call(left, "len") and _is_integer(right) and right.value == 0:
        pairs = [(0, 0), (1, 0)]
    elif _is_call(right, "len") and _is_integer(left) and left.value == 0:
        pairs = [(0, 0), (0, 1)]
    else:
        return comparison
    answers = {kind: [compare(*pair) for pair in pairs] for kind, compare in _ORDERS.items()}
    return next(kind() for kind in answers if answers[kind] == answers[type(comparison)])


def _is_mask_type(declaration: ast.expr | None) -> bool:
    return declaration is not None and ast.unparse(declaration) in _MASK_TYPES


def _is_integer(node: ast.expr) -> bool:
    return isinstance(node, ast.Constant) and type(node.value) is int


def _is_call(node: ast.expr, function: str) -> bool:
    return isinstance(node, ast.Call) and getattr(node.func, "id", None) == function


def _name(node: ast.AST) -> str | None:
    return getattr(node, "id", None) or getattr(node, "attr", None)

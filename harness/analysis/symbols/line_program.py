"""Decodes a line table of DWARF, for x86-64.

A table is a program for a small state machine (DWARF 5, section 6.2). pyelftools builds several
objects for each of its instructions, and a server has millions. So only the header comes from
there, and this machine keeps just the four registers in `LineRow`.
"""

from collections.abc import Iterator
from itertools import islice
from typing import Any

# The standard opcodes, DW_LNS_*, and the prefix of extended ones.
_EXTENDED, _COPY, _ADVANCE_PC, _ADVANCE_LINE, _SET_FILE = range(5)
_NEGATE_STATEMENT = 6
_CONST_ADD_PC = 8
_FIXED_ADVANCE_PC = 9

# The extended opcodes, DW_LNE_*.
_END_SEQUENCE = 1
_SET_ADDRESS = 2

_LAST_OPCODE = 255

LineRow = tuple[int, int, int, bool]
"""An address, the number of its file, its line, and whether a statement begins there."""


def sequences(table: Any) -> Iterator[list[LineRow]]:  # noqa: ANN401
    """Yield the rows of each contiguous piece of code. table: a `LineProgram` of pyelftools."""
    table.stream.seek(table.program_start_offset)
    code = iter(table.stream.read(table.program_end_offset - table.program_start_offset))
    while (rows := _next_sequence(table, code)) is not None:
        if rows:
            yield rows


def _next_sequence(table: Any, code: Iterator[int]) -> list[LineRow] | None:  # noqa: ANN401, C901, PLR0912 - one branch for each opcode
    """Run the state machine to the end of a sequence, and return its rows; None after the last."""
    first_special = table["opcode_base"]
    instruction_bytes = table["minimum_instruction_length"]
    line_base = table["line_base"]
    line_range = table["line_range"]
    operand_counts = table["standard_opcode_lengths"]
    address = 0
    file = 1
    line = 1
    is_statement = bool(table["default_is_stmt"])
    rows: list[LineRow] = []
    for opcode in code:
        if opcode >= first_special:
            # A special opcode advances both the address and the line, and adds a row.
            instructions, lines = divmod(opcode - first_special, line_range)
            address += instructions * instruction_bytes
            line += line_base + lines
            rows.append((address, file, line, is_statement))
        elif opcode == _COPY:
            rows.append((address, file, line, is_statement))
        elif opcode == _NEGATE_STATEMENT:
            is_statement = not is_statement
        elif opcode == _ADVANCE_LINE:
            line += _leb128(code, is_signed=True)
        elif opcode == _SET_FILE:
            file = _leb128(code)
        elif opcode == _ADVANCE_PC:
            address += _leb128(code) * instruction_bytes
        elif opcode == _CONST_ADD_PC:
            address += (_LAST_OPCODE - first_special) // line_range * instruction_bytes
        elif opcode == _FIXED_ADVANCE_PC:
            address += int.from_bytes(islice(code, 2), "little")
        elif opcode == _EXTENDED:
            instruction = bytes(islice(code, _leb128(code)))
            if instruction[0] == _END_SEQUENCE:
                return rows
            if instruction[0] == _SET_ADDRESS:
                address = int.from_bytes(instruction[1:], "little")
        else:
            # Other opcodes set registers that we do not need, so skip their operands.
            for _ in range(operand_counts[opcode - 1]):
                _leb128(code)
    return rows or None


def _leb128(code: Iterator[int], *, is_signed: bool = False) -> int:
    """Read a number with seven bits in each byte. Raises: ValueError if it does not end."""
    value = bits = 0
    for byte in code:
        value |= (byte & 0x7F) << bits
        bits += 7
        if not byte & 0x80:
            return value - (1 << bits) if is_signed and byte & 0x40 else value
        if bits > 128:
            break
    raise ValueError("a number in a line table does not end")

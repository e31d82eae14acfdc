"""The images that crashes leave: the rules by example, and a comparison with a brute force."""

import gc
import random
import tracemalloc
from dataclasses import replace

import pytest
from plain_disk import INITIAL, PAGE, POINT, TOP, PlainDisk, draw_record, look_at
from scaling import scaled

from splitbrain.core.file_operations import FileOperation, FileRecord, InitialFile
from splitbrain.search.sweep.crash_images import Crash, CrashImages
from splitbrain.search.sweep.frozen_table import FrozenTable

FOLDER, OLD, NEW = 1, 2, 9
CREATE = FileOperation("create", NEW, f"{TOP}/new")
REPLACE = FileOperation("rename", NEW, f"{TOP}/new", target=f"{TOP}/a")
OLD_DATA = INITIAL[1].extents[0][1]


def write(file, offset, data, **fields):
    return FileOperation("write", file, point=POINT, offset=offset, data=data, **fields)


def sync(file, **fields):
    return FileOperation("sync", file, **fields)


def model(*operations, initial=INITIAL):
    return CrashImages(FileRecord("n1", (TOP,), initial, operations))


def read_after(crash, *operations, name="a"):
    seen = look_at(model(*operations).at(len(operations), crash)).get(f"{TOP}/{name}")
    return seen and seen.data


def test_a_rename_without_a_sync_can_leave_an_empty_file():
    operations = (CREATE, write(NEW, 0, b"new"), REPLACE)
    assert read_after(Crash.KILL, *operations) == b"new"
    assert read_after(Crash.DATA_LOST, *operations) == b""
    assert read_after(Crash.NAMES_LOST, *operations) == OLD_DATA


def test_a_rename_is_durable_once_its_folder_is_synced():
    operations = (CREATE, write(NEW, 0, b"new"), sync(NEW), REPLACE)
    assert read_after(Crash.DATA_LOST, *operations) == b"new"
    assert read_after(Crash.NAMES_LOST, *operations) == OLD_DATA
    assert read_after(Crash.NAMES_LOST, *operations, sync(FOLDER)) == b"new"


@pytest.mark.parametrize("is_data_only", [False, True])
@pytest.mark.parametrize("crash", [Crash.DATA_LOST, Crash.NAMES_LOST])
def test_a_synchronous_write_is_durable_with_the_name_of_its_new_file(crash, is_data_only):
    written = write(NEW, 0, b"new", is_synced=True, is_data_only=is_data_only)
    assert read_after(crash, CREATE, written, name="new") == b"new"


def test_a_data_sync_in_place_reaches_the_file_that_a_lost_rename_brings_back():
    """This is how etcd loses a snapshot."""
    replaced = (CREATE, write(NEW, 0, b"new"), sync(NEW), REPLACE)
    late = (write(OLD, 0, b"late"), sync(OLD, is_data_only=True))
    assert read_after(Crash.NAMES_LOST, *replaced, *late) == b"late" + OLD_DATA[4:]


@pytest.mark.parametrize("sort", ["truncate", "allocate", "zero"])
@pytest.mark.parametrize("more", [0, 7])
def test_truncating_reserving_and_zeroing_sync_nothing(sort, more):
    size = len(OLD_DATA) + more
    reshape = FileOperation(sort, OLD, offset=len(OLD_DATA), length=7, size=size)
    operations = (CREATE, write(OLD, 0, b"new"), reshape)
    assert read_after(Crash.DATA_LOST, *operations) == OLD_DATA + bytes(more)
    assert read_after(Crash.NAMES_LOST, *operations) == OLD_DATA
    assert read_after(Crash.NAMES_LOST, *operations, name="new") is None
    assert read_after(Crash.NAMES_LOST, *operations, sync(OLD)).startswith(b"new")


@pytest.mark.parametrize(
    "last",
    [
        [write(OLD, PAGE, b"b", is_synced=True, is_data_only=True)],
        [write(OLD, PAGE, b"b"), sync(OLD, offset=PAGE, length=PAGE, is_data_only=True)],
    ],
    ids=["O_DSYNC", "msync"],
)
def test_the_sync_of_a_range_leaves_the_other_pages(last):
    earlier = (write(OLD, PAGE - 1, b"a"), write(OLD, 2 * PAGE, b"c"))
    assert read_after(Crash.DATA_LOST, *earlier, *last).replace(b"x", b"") == b"b"


@pytest.mark.parametrize("sort", ["sync", "sync-all"])
def test_a_sync_does_not_cover_what_other_threads_do_meanwhile(sort):
    meanwhile = (write(OLD, 1, b"b", at_ns=3), replace(CREATE, at_ns=4))
    slow = FileOperation(sort, OLD, began_ns=2, at_ns=5)
    operations = (write(OLD, 0, b"a", at_ns=1), *meanwhile, slow)
    assert read_after(Crash.NAMES_LOST, *operations).startswith(b"ax")
    assert read_after(Crash.NAMES_LOST, *operations, name="new") is None
    assert read_after(Crash.NAMES_LOST, *operations, sync(OLD, at_ns=6)).startswith(b"ab")


def test_a_slow_sync_brings_back_nothing_that_was_cut_off_meanwhile():
    cut = FileOperation("truncate", OLD, size=1, at_ns=3)
    operations = (write(OLD, 0, b"abc", at_ns=1), cut, sync(OLD, began_ns=2, at_ns=4))
    assert read_after(Crash.NAMES_LOST, *operations) == b"a"


def test_a_slow_sync_takes_back_nothing_that_a_quicker_one_has_saved():
    quick = (write(OLD, 1, b"b", at_ns=3), replace(CREATE, at_ns=3), sync(OLD, at_ns=4))
    slow = (write(OLD, 2, b"c", at_ns=5), sync(OLD, began_ns=2, at_ns=6))
    operations = (write(OLD, 0, b"a", at_ns=1), *quick, *slow)
    assert read_after(Crash.NAMES_LOST, *operations).startswith(b"abx")
    assert read_after(Crash.NAMES_LOST, *operations, name="new") == b""


@pytest.mark.parametrize(
    ("operations", "crash", "is_named"),
    [
        ((CREATE, write(NEW, 0, b"new"), REPLACE), Crash.DATA_LOST, True),
        ((CREATE, write(NEW, 0, b"new"), REPLACE), Crash.NAMES_LOST, False),
        ((CREATE, write(NEW, 0, b"new"), REPLACE), Crash.KILL, False),
        ((CREATE, write(NEW, 0, b"n"), sync(NEW), REPLACE, write(NEW, 1, b"e")), "data-lost", 0),
        ((FileOperation("truncate", OLD), write(OLD, 0, b"new")), Crash.DATA_LOST, True),
        ((FileOperation("truncate", OLD), sync(OLD), write(OLD, 0, b"new")), "data-lost", False),
        ((CREATE, write(NEW, 0, b"new")), Crash.DATA_LOST, False),
    ],
)
def test_a_loss_is_named_if_the_usual_ext4_may_prevent_it(operations, crash, is_named):
    found = model(*operations).find_unsaved_replacement(len(operations), crash)
    assert found == (f"{TOP}/a" if is_named else None)


def test_extended_attributes_and_times_are_durable_with_the_journal():
    label = FileOperation("attributes", OLD, xattrs=(("user.a", b"1"),))
    images = model(label, FileOperation("times", OLD, times=((OLD, 4, 5),)), sync(FOLDER))

    def look(count, crash):
        file = images.at(count, crash).list_files()[1]
        return file.inode.xattrs, file.times_ns

    assert look(2, Crash.KILL) == look(3, Crash.NAMES_LOST) == (label.xattrs, (4, 5))
    assert look(2, Crash.NAMES_LOST) == ((), None)
    assert len({images.at(count, Crash.KILL).digest for count in range(3)}) == 3


def test_the_time_of_a_write_is_kept_but_makes_no_other_image():
    images = model(write(OLD, 0, b"x", times=((OLD, 4, 5),)))
    assert images.at(1, Crash.KILL).list_files()[1].times_ns == (4, 5)
    assert images.at(1, Crash.KILL).digest == images.at(0, Crash.KILL).digest


def test_a_write_is_torn_at_the_end_of_its_first_page():
    images = model(CREATE, write(NEW, PAGE - 2, b"abcd"))
    assert look_at(images.at(1, Crash.TORN_WRITE))[f"{TOP}/new"].data == bytes(PAGE - 2) + b"ab"
    assert images.at(0, Crash.TORN_WRITE) is images.at(2, Crash.TORN_WRITE) is None


def test_a_change_that_was_found_by_comparing_is_not_torn():
    found = replace(write(OLD, 0, b"z" * 2 * PAGE), point=None)
    assert model(found).at(0, Crash.TORN_WRITE) is None


def test_a_file_without_a_name_appears_when_it_is_linked():
    unnamed = (replace(CREATE, path=""), write(NEW, 0, b"new"))
    images = model(*unnamed)
    assert images.at(2, Crash.KILL).digest == images.at(0, Crash.KILL).digest
    link = FileOperation("link", NEW, target=f"{TOP}/new")
    assert read_after(Crash.KILL, *unnamed, link, name="new") == b"new"


def test_hard_links_at_the_beginning_stay_one_file():
    initial = (*INITIAL, InitialFile(f"{TOP}/link", OLD, "file"))
    seen = look_at(model(write(OLD, 0, b"z"), initial=initial).at(1, Crash.KILL))[f"{TOP}/link"]
    assert (seen.same_as, seen.data) == (f"{TOP}/a", b"z" + OLD_DATA[1:])


def test_a_digest_does_not_depend_on_how_the_files_came_about():
    images = model(CREATE, write(NEW, 0, OLD_DATA[:7]), write(NEW, 7, OLD_DATA[7:]), REPLACE)
    digests = [images.at(count, Crash.KILL).digest for count in range(5)]
    assert digests[0] == digests[4]
    assert len(set(digests)) == 4


@pytest.mark.thorough
def test_images_and_digests_agree_with_a_brute_force():
    for seed in range(scaled(150)):
        record = draw_record(seed, 40)
        images, plain = CrashImages(record), PlainDisk()
        pairs = set()
        for count, upcoming in enumerate((*record.operations, None)):
            for crash in Crash:
                image, expected = images.at(count, crash), plain.look(crash, upcoming)
                assert (image and look_at(image)) == expected, (seed, count, crash)
                if image:
                    pairs.add((image.digest, tuple(expected.items())))
            if upcoming:
                plain.apply(upcoming)
        digests, distinct = zip(*pairs, strict=True)
        assert len(set(digests)) == len(set(distinct)) == len(pairs), seed


def measure_memory(pages: int, writes: int) -> int:
    """Return the bytes that the images of small synced overwrites add to those of a large file."""
    data = random.Random(0).randbytes(pages * PAGE)
    initial = (INITIAL[0], replace(INITIAL[1], size=len(data), extents=((0, data),)))
    operations = [write(OLD, n * 7 % pages * PAGE, b"z", is_synced=True) for n in range(writes)]
    sizes = []
    for chosen in ((), operations):
        gc.collect()  # objects from Python's free lists would not be counted
        tracemalloc.start()
        images = model(*chosen, initial=initial)
        sizes.append(tracemalloc.get_traced_memory()[0])
        tracemalloc.stop()
        del images
    return sizes[1] - sizes[0]


def test_memory_follows_the_pages_that_change_and_not_the_size_of_the_file():
    small = measure_memory(pages=40, writes=30)
    assert measure_memory(pages=400, writes=30) < 1.2 * small
    assert measure_memory(pages=40, writes=300) < 12 * small


def test_a_huge_sparse_file_costs_only_its_data():
    size = 2**50
    images = model(CREATE, write(NEW, size, b"z"), FileOperation("truncate", NEW, size=1))
    assert [*images.at(2, Crash.KILL).list_files()[-1].inode.content.read_chunks()] == [
        (size, b"z")
    ]
    assert [*images.at(3, Crash.KILL).list_files()[-1].inode.content.read_chunks()] == []


def test_each_version_of_a_frozen_table_stays_like_a_copied_dict():
    rng, versions = random.Random(0), [(FrozenTable(), {})]
    for number in range(200):
        table, plain = rng.choice(versions[-5:])
        key, value = rng.randrange(rng.choice((4, 300, 70_000))), rng.choice((None, 0, number))
        versions.append((table.with_item(key, value), {**plain, key: value}))
    for table, plain in versions:
        start = rng.randrange(300)
        kept = sorted(item for item in plain.items() if item[0] >= start and item[1] is not None)
        assert [*table.walk(start)] == kept
        assert all(table.get(key) == plain.get(key) for key in (*plain, start, 2**40))


def test_a_large_file_is_read_in_pieces_of_bounded_size():
    data = b"z" * (300 * PAGE + 1)
    chunks = [
        *model(CREATE, write(NEW, 0, data))
        .at(2, Crash.KILL)
        .list_files()[-1]
        .inode.content.read_chunks()
    ]
    assert [(offset, len(chunk)) for offset, chunk in chunks] == [
        (0, 1 << 20),
        (1 << 20, len(data) - (1 << 20)),
    ]


def test_a_record_that_uses_a_file_before_it_is_made_gives_no_images():
    with pytest.raises(LookupError, match="uses the file 9 before it is made"):
        model(write(NEW, 0, b"z"))

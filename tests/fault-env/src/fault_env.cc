// A C interface to RocksDB's FaultInjectionTestFS, with a layer on top that counts file operations and fails the nth.
// FaultInjectionTestFS cannot do that itself: its faults are per thread while RocksDB flushes on background threads, it
// cannot fail an fsync, and it has no partial writes.

#include <atomic>
#include <filesystem>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <system_error>

#include "env/composite_env_wrapper.h"
#include "rocksdb/env.h"
#include "rocksdb/file_system.h"
#include "rocksdb/system_clock.h"
#include "util/random.h"
#include "utilities/fault_injection_fs.h"

using namespace ROCKSDB_NAMESPACE;

// As in RocksDB's C interface, which frees it.
struct rocksdb_env_t {
  Env* rep;
  bool is_default;
};

namespace {

constexpr uint64_t kNever = UINT64_MAX;

class Changes {
 public:
  explicit Changes(std::shared_ptr<FaultInjectionTestFS> files)
      : files_(std::move(files)) {}

  // To be asked before each change.
  IOStatus Next() {
    const uint64_t number = count_.fetch_add(1) + 1;
    return number == failing_change_.load() ? Fail("change", number) : IOStatus::OK();
  }

  // To be asked before each write. Of one that is cut short the first part is on the disk to stay, whatever is lost later.
  IOStatus NextWrite(const Slice& data, FSWritableFile* file) {
    const uint64_t number = writes_.fetch_add(1) + 1;
    if (number != cut_short_.load()) {
      return Next();
    }
    const Slice part(data.data(), data.size() * eighths_.load() / 8);
    IOStatus done = file->Append(part, IOOptions(), nullptr);
    if (done.ok()) {
      done = file->Sync(IOOptions(), nullptr);
    }
    return done.ok() ? Fail("write", number) : done;
  }

  void FailAfter(uint64_t after, bool once) {
    Expect(once);
    failing_change_.store(count_.load() + after + 1);
  }

  void CutShort(uint64_t after, uint32_t eighths, bool once) {
    Expect(once);
    eighths_.store(eighths);
    cut_short_.store(writes_.load() + after + 1);
  }

  void Disarm() {
    failing_change_.store(kNever);
    cut_short_.store(kNever);
  }

  uint64_t count() const { return count_.load(); }
  bool hit() const { return hit_.load(); }

 private:
  void Expect(bool once) {
    Disarm();
    hit_.store(false);
    once_.store(once);
  }

  IOStatus Fail(const std::string& what, uint64_t number) {
    hit_.store(true);
    const IOStatus error = IOStatus::IOError("injected fault at " + what + " " + std::to_string(number));
    if (!once_.load()) {
      files_->SetFilesystemActive(false, error);
    }
    return error;
  }

  std::shared_ptr<FaultInjectionTestFS> files_;
  std::atomic<uint64_t> count_{0};
  std::atomic<uint64_t> writes_{0};
  std::atomic<uint64_t> failing_change_{kNever};
  std::atomic<uint64_t> cut_short_{kNever};
  std::atomic<uint32_t> eighths_{0};
  std::atomic<bool> once_{false};
  std::atomic<bool> hit_{false};
};

// Counts the syncs, and leaves one out: it is answered, and what it should have kept goes with the power.
class Syncs {
 public:
  void Skip(uint64_t after) {
    std::lock_guard<std::mutex> lock(mutex_);
    has_skipped_ = false;
    skipped_ = count_ + after + 1;
  }

  void Disarm() {
    std::lock_guard<std::mutex> lock(mutex_);
    skipped_ = kNever;
  }

  // To be asked before each sync of a directory.
  bool SkipsNext() {
    std::lock_guard<std::mutex> lock(mutex_);
    return Next();
  }

  // Call for each file fsync, with the size that was synced before. Even a skipped fsync really runs, because the
  // underlying file system discards unsynced data on close; Drop truncates the file afterwards.
  void File(const std::string& name, uint64_t synced) {
    std::lock_guard<std::mutex> lock(mutex_);
    if (Next()) {
      unsynced_.emplace(name, synced);
    } else {
      unsynced_.erase(name);
    }
  }

  // Whether it could take away what was not synced.
  bool Drop() {
    std::lock_guard<std::mutex> lock(mutex_);
    std::error_code error;
    for (const auto& [name, synced] : unsynced_) {
      std::filesystem::resize_file(name, synced, error);
      if (error && error != std::errc::no_such_file_or_directory) {
        return false;
      }
    }
    unsynced_.clear();
    return true;
  }

  void Forget() {
    std::lock_guard<std::mutex> lock(mutex_);
    unsynced_.clear();
  }

  bool has_skipped() {
    std::lock_guard<std::mutex> lock(mutex_);
    return has_skipped_;
  }

 private:
  bool Next() {
    count_ += 1;
    has_skipped_ = has_skipped_ || count_ == skipped_;
    return count_ == skipped_;
  }

  std::mutex mutex_;
  uint64_t count_ = 0;
  uint64_t skipped_ = kNever;
  bool has_skipped_ = false;
  // Where the synced part ends of files whose last sync was left out.
  std::map<std::string, uint64_t> unsynced_;
};

struct Faults {
  explicit Faults(const std::shared_ptr<FaultInjectionTestFS>& files) : changes(files) {}

  Changes changes;
  Syncs syncs;
};

class CountedFile : public FSWritableFileOwnerWrapper {
 public:
  CountedFile(std::string name, std::unique_ptr<FSWritableFile>&& file, Faults* faults)
      : FSWritableFileOwnerWrapper(std::move(file)), name_(std::move(name)), faults_(faults) {}

  IOStatus Append(const Slice& data, const IOOptions& options, IODebugContext* dbg) override {
    IOStatus status = faults_->changes.NextWrite(data, target());
    return status.ok() ? target()->Append(data, options, dbg) : status;
  }
  IOStatus Append(const Slice& data, const IOOptions& options, const DataVerificationInfo& info,
                  IODebugContext* dbg) override {
    IOStatus status = faults_->changes.NextWrite(data, target());
    return status.ok() ? target()->Append(data, options, info, dbg) : status;
  }
  IOStatus Truncate(uint64_t size, const IOOptions& options, IODebugContext* dbg) override {
    IOStatus status = faults_->changes.Next();
    return status.ok() ? target()->Truncate(size, options, dbg) : status;
  }
  IOStatus Sync(const IOOptions& options, IODebugContext* dbg) override {
    IOStatus status = faults_->changes.Next();
    if (!status.ok()) {
      return status;
    }
    faults_->syncs.File(name_, target()->GetFileSize(options, dbg));
    return target()->Sync(options, dbg);
  }
  IOStatus Fsync(const IOOptions& options, IODebugContext* dbg) override { return Sync(options, dbg); }

 private:
  const std::string name_;
  Faults* faults_;
};

class CountedDirectory : public FSDirectoryWrapper {
 public:
  CountedDirectory(std::unique_ptr<FSDirectory>&& directory, Faults* faults)
      : FSDirectoryWrapper(std::move(directory)), faults_(faults) {}

  IOStatus Fsync(const IOOptions& options, IODebugContext* dbg) override {
    IOStatus status = faults_->changes.Next();
    if (!status.ok() || faults_->syncs.SkipsNext()) {
      return status;
    }
    return FSDirectoryWrapper::Fsync(options, dbg);
  }
  IOStatus FsyncWithDirOptions(const IOOptions& options, IODebugContext* dbg,
                               const DirFsyncOptions& how) override {
    IOStatus status = faults_->changes.Next();
    if (!status.ok() || faults_->syncs.SkipsNext()) {
      return status;
    }
    return FSDirectoryWrapper::FsyncWithDirOptions(options, dbg, how);
  }

 private:
  Faults* faults_;
};

// RocksDB's info log is not part of the store, so it is never counted or failed.
bool IsInfoLog(const std::string& name) {
  const size_t start = name.find_last_of('/') + 1;
  return name.compare(start, 3, "LOG") == 0;
}

class CountedFileSystem : public FileSystemWrapper {
 public:
  CountedFileSystem(std::shared_ptr<FaultInjectionTestFS> files, std::shared_ptr<Faults> faults)
      : FileSystemWrapper(std::move(files)), faults_(std::move(faults)) {}

  static const char* kClassName() { return "CountedFileSystem"; }
  const char* Name() const override { return kClassName(); }

  IOStatus NewWritableFile(const std::string& name, const FileOptions& options,
                           std::unique_ptr<FSWritableFile>* result, IODebugContext* dbg) override {
    if (IsInfoLog(name)) {
      return target()->NewWritableFile(name, options, result, dbg);
    }
    IOStatus done = faults_->changes.Next();
    if (done.ok()) {
      done = target()->NewWritableFile(name, options, result, dbg);
    }
    if (done.ok()) {
      result->reset(new CountedFile(name, std::move(*result), faults_.get()));
    }
    return done;
  }
  IOStatus NewDirectory(const std::string& name, const IOOptions& options,
                        std::unique_ptr<FSDirectory>* result, IODebugContext* dbg) override {
    IOStatus done = target()->NewDirectory(name, options, result, dbg);
    if (done.ok()) {
      result->reset(new CountedDirectory(std::move(*result), faults_.get()));
    }
    return done;
  }
  IOStatus RenameFile(const std::string& from, const std::string& to, const IOOptions& options,
                      IODebugContext* dbg) override {
    IOStatus status = IsInfoLog(from) ? IOStatus::OK() : faults_->changes.Next();
    return status.ok() ? target()->RenameFile(from, to, options, dbg) : status;
  }
  IOStatus DeleteFile(const std::string& name, const IOOptions& options, IODebugContext* dbg) override {
    IOStatus status = IsInfoLog(name) ? IOStatus::OK() : faults_->changes.Next();
    return status.ok() ? target()->DeleteFile(name, options, dbg) : status;
  }

 private:
  std::shared_ptr<Faults> faults_;
};

// RocksDB sleeps for a second after a flush that failed, in case the disk gets well: a thousandth of it is enough here.
class FastClock : public SystemClockWrapper {
 public:
  FastClock() : SystemClockWrapper(SystemClock::Default()) {}

  static const char* kClassName() { return "FastClock"; }
  const char* Name() const override { return kClassName(); }

  void SleepForMicroseconds(int micros) override { target_->SleepForMicroseconds(micros / 1000); }
};

}  // namespace

struct handfast_fault_env_t {
  std::shared_ptr<FaultInjectionTestFS> files;
  std::shared_ptr<Faults> faults;
};

extern "C" {

handfast_fault_env_t* handfast_fault_env_new(bool loses_unsynced) {
  auto files = std::make_shared<FaultInjectionTestFS>(FileSystem::Default());
  files->SetInjectUnsyncedDataLoss(loses_unsynced);
  auto faults = std::make_shared<Faults>(files);
  return new handfast_fault_env_t{files, faults};
}

void handfast_fault_env_destroy(handfast_fault_env_t* faults) { delete faults; }

// To be freed by rocksdb_env_destroy; it may outlive what it was made of.
rocksdb_env_t* handfast_fault_env_env(const handfast_fault_env_t* faults) {
  auto counted = std::make_shared<CountedFileSystem>(faults->files, faults->faults);
  return new rocksdb_env_t{new CompositeEnvWrapper(Env::Default(), counted, std::make_shared<FastClock>()), false};
}

uint64_t handfast_fault_env_changes(const handfast_fault_env_t* faults) { return faults->faults->changes.count(); }

// The change after so many others fails; the later ones too, unless it is to happen once.
void handfast_fault_env_fail_after(handfast_fault_env_t* faults, uint64_t after, bool once) {
  faults->faults->changes.FailAfter(after, once);
}

// The same for a write after so many others, of which so many eighths arrive.
void handfast_fault_env_cut_short(handfast_fault_env_t* faults, uint64_t after, uint32_t eighths, bool once) {
  faults->faults->changes.CutShort(after, eighths, once);
}

bool handfast_fault_env_has_failed(const handfast_fault_env_t* faults) { return faults->faults->changes.hit(); }

// The sync after so many others is answered and not done.
void handfast_fault_env_skip_sync(handfast_fault_env_t* faults, uint64_t after) { faults->faults->syncs.Skip(after); }

bool handfast_fault_env_skipped(const handfast_fault_env_t* faults) { return faults->faults->syncs.has_skipped(); }

void handfast_fault_env_cut(handfast_fault_env_t* faults) {
  faults->files->SetFilesystemActive(false, IOStatus::IOError("the power is off"));
}

void handfast_fault_env_restore(handfast_fault_env_t* faults) {
  faults->faults->changes.Disarm();
  faults->faults->syncs.Disarm();
  faults->files->SetFilesystemActive(true);
}

// These three answer whether the file system could do it.
bool handfast_fault_env_drop_unsynced(handfast_fault_env_t* faults) {
  return faults->files->DropUnsyncedFileData().ok() && faults->faults->syncs.Drop();
}

bool handfast_fault_env_drop_some_unsynced(handfast_fault_env_t* faults, uint32_t seed) {
  if (!faults->files->InjectUnsyncedDataLoss()) {
    // Nothing is kept back, and RocksDB would divide by the length of it.
    return true;
  }
  Random random(seed);
  return faults->files->DropRandomUnsyncedFileData(&random).ok();
}

bool handfast_fault_env_drop_unsynced_names(handfast_fault_env_t* faults) {
  return faults->files->DeleteFilesCreatedAfterLastDirSync(IOOptions(), nullptr).ok();
}

void handfast_fault_env_forget(handfast_fault_env_t* faults) {
  faults->files->ResetState();
  faults->faults->syncs.Forget();
}

}  // extern "C"
